//! Percentiles, and units for people.

/// Returns the value that `percent` percent of the values do not exceed; 0 if there are no values.
/// Sorts them.
pub(crate) fn percentile(values: &mut [u64], percent: usize) -> u64 {
    values.sort_unstable();
    match values.len() {
        0 => 0,
        len => values[(len - 1) * percent / 100],
    }
}

/// Formats a time: `850 ms`, `2.31 s`, `7.0 h`.
pub(crate) fn time(millis: u64) -> String {
    match millis {
        0..1_000 => format!("{millis} ms"),
        1_000..120_000 => format!("{:.2} s", millis as f64 / 1e3),
        120_000..7_200_000 => format!("{:.0} min", millis as f64 / 6e4),
        _ => format!("{:.1} h", millis as f64 / 3.6e6),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::output::bytes;

    #[test]
    fn a_percentile_is_one_of_the_values() {
        assert_eq!(percentile(&mut [], 50), 0);
        assert_eq!(percentile(&mut [7], 99), 7);
        assert_eq!(percentile(&mut [3, 1, 2], 50), 2);
        assert_eq!(percentile(&mut (0..=100).rev().collect::<Vec<_>>(), 99), 99);
    }

    #[test]
    fn figures_have_a_unit_of_suitable_size() {
        assert_eq!([time(850), time(2_310), time(7_200_000)], ["850 ms", "2.31 s", "2.0 h"]);
        assert_eq!([bytes(420), bytes(4_200), bytes(4_200_000)], ["420 B", "4.2 kB", "4.20 MB"]);
    }
}
