//! Histograms of durations, and the encoding of all metrics for Prometheus.
//!
//! Each part of the node counts in fields of its own. A scrape copies them into [`Metrics`], so no
//! request takes a lock.

use std::fmt;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet, text};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::{MetricType, TypedMetric};
use prometheus_client::registry::Registry;

/// The upper bounds of the buckets, in microseconds. A last bucket has all longer durations.
const BOUNDS: [u64; 15] = [
    50, 100, 200, 500, 1_000, 2_000, 5_000, 10_000, 20_000, 50_000, 100_000, 200_000, 500_000, 2_000_000,
    10_000_000,
];

/// A histogram of durations. That of `prometheus_client` takes a lock for each observation, and
/// cannot count a pipeline of requests at once.
#[derive(Default)]
pub(crate) struct Histogram {
    counts: [AtomicU64; BOUNDS.len() + 1],
    sum_micros: AtomicU64,
}

impl Histogram {
    /// Records `count` operations, each of which has taken `duration`.
    pub(crate) fn observe(&self, duration: Duration, count: u64) {
        let micros = duration.as_micros() as u64;
        self.counts[BOUNDS.partition_point(|bound| *bound < micros)].fetch_add(count, Relaxed);
        self.sum_micros.fetch_add(micros.wrapping_mul(count), Relaxed);
    }
}

/// The values of one scrape. Each name gets the prefix `rejoin_`, and that of a counter the suffix
/// `_total`.
pub(crate) struct Metrics(Registry);

impl Metrics {
    pub(crate) fn new() -> Self {
        Metrics(Registry::with_prefix("rejoin"))
    }

    pub(crate) fn gauge(&mut self, name: &str, help: &str, value: impl TryInto<i64>) {
        self.0.register(name, help, gauge(value));
    }

    pub(crate) fn counter(&mut self, name: &str, help: &str, value: impl TryInto<u64>) {
        self.0.register(name, help, ConstCounter::new(value.try_into().unwrap_or(u64::MAX)));
    }

    /// Adds a gauge for each value of a label.
    pub(crate) fn gauges(
        &mut self,
        name: &str,
        help: &str,
        label: &'static str,
        values: impl Iterator<Item = (String, impl TryInto<i64>)>,
    ) {
        self.0.register(name, help, Labelled(label, values.map(|(of, value)| (of, gauge(value))).collect()));
    }

    /// Adds a counter for each value of a label.
    pub(crate) fn counters(
        &mut self,
        name: &str,
        help: &str,
        label: &'static str,
        values: impl Iterator<Item = (String, u64)>,
    ) {
        let counters = values.map(|(of, value)| (of, ConstCounter::new(value)));
        self.0.register(name, help, Labelled(label, counters.collect()));
    }

    pub(crate) fn histogram(&mut self, name: &str, help: &str, histogram: &Histogram) {
        let bounds = BOUNDS.into_iter().map(|micros| micros as f64 / 1e6).chain([f64::INFINITY]);
        let buckets = bounds.zip(histogram.counts.iter().map(|count| count.load(Relaxed))).collect();
        self.0.register(
            name,
            help,
            Buckets { buckets, sum: histogram.sum_micros.load(Relaxed) as f64 / 1e6 },
        );
    }

    /// Returns the text in the `OpenMetrics` format.
    pub(crate) fn encode(&self) -> String {
        let mut output = String::new();
        text::encode(&mut output, &self.0).expect("a string accepts all text");
        output
    }

    /// Returns the text in the Prometheus format 0.0.4. There the family of a counter has the name of its
    /// samples, and no line marks the end.
    pub(crate) fn encode_plain(&self) -> String {
        let text = self.encode();
        let counters = text.lines().filter_map(|line| line.strip_circumfix("# TYPE ", " counter"));
        counters.fold(text.replace("# EOF\n", ""), |text, name| {
            text.replace(&format!("# HELP {name} "), &format!("# HELP {name}_total "))
                .replace(&format!("# TYPE {name} "), &format!("# TYPE {name}_total "))
        })
    }
}

fn gauge(value: impl TryInto<i64>) -> ConstGauge {
    ConstGauge::new(value.try_into().unwrap_or(i64::MAX))
}

/// The name of a label, and a metric for each of its values.
#[derive(Debug)]
struct Labelled<M>(&'static str, Vec<(String, M)>);

impl<M: EncodeMetric + TypedMetric> EncodeMetric for Labelled<M> {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        self.1
            .iter()
            .try_for_each(|(of, metric)| metric.encode(encoder.encode_family(&[(self.0, of.as_str())])?))
    }

    fn metric_type(&self) -> MetricType {
        M::TYPE
    }
}

/// A copy of a [`Histogram`], in seconds.
#[derive(Debug)]
struct Buckets {
    buckets: Vec<(f64, u64)>,
    sum: f64,
}

impl EncodeMetric for Buckets {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        let count = self.buckets.iter().map(|(_, count)| count).sum();
        encoder.encode_histogram::<NoLabelSet>(self.sum, count, &self.buckets, None)
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Histogram
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_cumulative_and_include_their_bound() {
        let (histogram, mut all) = (Histogram::default(), Metrics::new());
        histogram.observe(Duration::from_millis(1), 500);
        histogram.observe(Duration::from_secs(60), 1);
        all.histogram("t", "Times", &histogram);
        all.gauges("lacks", "Events", "node", [("a\"b".into(), u128::MAX)].into_iter());
        let text = all.encode();
        for line in [
            r#"rejoin_t_bucket{le="0.0005"} 0"#,
            r#"rejoin_t_bucket{le="0.001"} 500"#,
            r#"rejoin_t_bucket{le="10.0"} 500"#,
            r#"rejoin_t_bucket{le="+Inf"} 501"#,
            "rejoin_t_count 501",
            "rejoin_t_sum 60.5",
            r#"rejoin_lacks{node="a\"b"} 9223372036854775807"#,
        ] {
            assert!(text.lines().any(|found| found == line), "{line} in {text}");
        }
    }

    #[test]
    fn the_plain_format_declares_a_counter_under_the_name_of_its_samples() {
        let mut all = Metrics::new();
        all.counter("hits", "Reads", 3);
        let expected =
            "# HELP rejoin_hits_total Reads.\n# TYPE rejoin_hits_total counter\nrejoin_hits_total 3\n";
        assert_eq!(all.encode_plain(), expected);
    }
}
