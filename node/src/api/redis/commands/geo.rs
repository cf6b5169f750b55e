//! Commands for positions on the earth. They are the members of a sorted set, with a [`geohash`] as their
//! score.

mod geohash;

use std::ops::Range;

use rejoin::Total;

use self::geohash::{Area, Position, Shape};
use super::sorted::replace;
use super::{Args, Call, Command, Growth, ONE, Outcome, Resets, SYNTAX, TWO, read, real, whole, write};
use crate::api::redis::reply::Reply;
use crate::cluster::catch_up::Effect;
use crate::db::budget::size_of_all;
use crate::keyspace::entry::decimal::float;
use crate::keyspace::ranks::Row;
use crate::keyspace::types::zset::Condition;

pub(super) const COMMANDS: &[Command] = &[
    write("geoadd", -5, ONE, add).resets(Resets::Keys(|args| Effect::SetMembers(args[4..].to_vec()))),
    read("geopos", -2, ONE, |call| each_member(call, put_position, Reply::no_list)),
    read("geohash", -2, ONE, |call| each_member(call, |reply, at| reply.bulk(&at.text()), Reply::null)),
    read("geodist", -4, ONE, distance),
    read("geosearch", -7, ONE, |call| search(call, Form::Search, false)),
    write("geosearchstore", -8, TWO, |call| search(call, Form::Search, true))
        .resets(Resets::First)
        .grows(Growth::Found(stored_size)),
    read("georadius_ro", -6, ONE, |call| search(call, Form::Radius, false)),
    write("georadius", -6, ONE, |call| search(call, Form::Radius, true))
        .more_keys(|args| target(args, 6))
        .resets(Resets::Others)
        .grows(Growth::Sort),
    read("georadiusbymember_ro", -5, ONE, |call| search(call, Form::RadiusByMember, false)),
    write("georadiusbymember", -5, ONE, |call| search(call, Form::RadiusByMember, true))
        .more_keys(|args| target(args, 5))
        .resets(Resets::Others)
        .grows(Growth::Sort),
];

/// Finds the key of the last `STORE` or `STOREDIST` among the options, which begin at `at`.
fn target(args: Args<'_>, mut at: usize) -> Range<usize> {
    let mut found = 0..0;
    while at + 1 < args.len() {
        if args[at].eq_ignore_ascii_case(b"store") || args[at].eq_ignore_ascii_case(b"storedist") {
            at += 1;
            found = at..at + 1;
        }
        at += 1;
    }
    found
}

fn position(longitude: &[u8], latitude: &[u8]) -> Outcome<Position> {
    let [longitude, latitude] = [real(longitude)?, real(latitude)?];
    let position = Some(Position([longitude, latitude])).filter(|position| position.is_on_map());
    position.ok_or_else(|| format!("ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}").into())
}

/// Returns the length of a unit in meters.
fn unit(name: &[u8]) -> Outcome<f64> {
    match &*name.to_ascii_lowercase() {
        b"m" => Ok(1.0),
        b"km" => Ok(1_000.0),
        b"ft" => Ok(0.3048),
        b"mi" => Ok(1_609.34),
        _ => Err("ERR unsupported unit provided. please use M, KM, FT, MI".into()),
    }
}

fn put_position(reply: &mut Reply, position: Position) {
    reply.list(2);
    for degrees in position.0 {
        reply.float_text(format!("{degrees:.17}").trim_end_matches('0').trim_end_matches('.'));
    }
}

fn put_distance(reply: &mut Reply, distance: f64) {
    reply.bulk(format!("{distance:.4}").as_bytes());
}

fn add(call: &mut Call<'_>) -> Outcome {
    let (mut condition, mut counts_changes, mut at) = (Condition::default(), false, 2);
    loop {
        match call.word(at).as_str() {
            "nx" => condition.only_new = true,
            "xx" => condition.only_old = true,
            "ch" => counts_changes = true,
            _ => break,
        }
        at += 1;
    }
    let (triples @ [_, ..], []) = call.args[at..].as_chunks() else { return Err(SYNTAX.into()) };
    if condition.only_new && condition.only_old {
        return Err(SYNTAX.into());
    }
    let pairs = triples
        .iter()
        .map(|&[longitude, latitude, member]| Ok((position(longitude, latitude)?.score(), member)));
    let (new, changed) =
        call.db.keys.set_scores(call.args[1], &pairs.collect::<Outcome<Vec<_>>>()?, condition)?;
    call.reply.number(if counts_changes { new + changed } else { new });
    Ok(())
}

fn each_member(call: &mut Call<'_>, found: fn(&mut Reply, Position), missing: fn(&mut Reply)) -> Outcome {
    let members = call.db.keys.sorted(call.args[1])?;
    call.reply.list(call.args.len() - 2);
    for member in &call.args[2..] {
        match members.and_then(|members| members.get(*member)) {
            Some(field) => found(call.reply, Position::of(field.score())),
            None => missing(call.reply),
        }
    }
    Ok(())
}

fn distance(call: &mut Call<'_>) -> Outcome {
    let unit = match call.args[4..] {
        [] => 1.0,
        [name] => unit(name)?,
        _ => return Err(SYNTAX.into()),
    };
    let score = |at: usize| call.db.keys.score(call.args[1], call.args[at]);
    match score(2)?.zip(score(3)?) {
        Some((from, to)) => put_distance(call.reply, Position::of(from).distance(Position::of(to)) / unit),
        None => call.reply.null(),
    }
    Ok(())
}

/// The syntax of a search.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Search,
    Radius,
    RadiusByMember,
}

#[allow(clippy::struct_excessive_bools, reason = "each is an option of the commands")]
#[derive(Default)]
struct Search<'a> {
    center: Option<Position>,
    is_from_member: bool,
    /// The shape, and the length of its unit in meters.
    shape: Option<(Shape, f64)>,
    is_descending: Option<bool>,
    count: Option<usize>,
    /// True if the first matches suffice, and not the nearest ones.
    takes_any: bool,
    with_distance: bool,
    with_hash: bool,
    with_position: bool,
    target: Option<&'a [u8]>,
    stores_distance: bool,
}

fn circle(radius: &[u8], unit_name: &[u8]) -> Outcome<(Shape, f64)> {
    let radius = float(radius).ok_or("ERR need numeric radius")?;
    if radius < 0.0 {
        return Err("ERR radius cannot be negative".into());
    }
    unit(unit_name).map(|unit| (Shape::Circle(radius * unit), unit))
}

fn rectangle(width: &[u8], height: &[u8], unit_name: &[u8]) -> Outcome<(Shape, f64)> {
    let sides =
        [float(width).ok_or("ERR need numeric width")?, float(height).ok_or("ERR need numeric height")?];
    if sides.iter().any(|side| *side < 0.0) {
        return Err("ERR height or width cannot be negative".into());
    }
    unit(unit_name).map(|unit| (Shape::Rectangle(sides.map(|side| side * unit)), unit))
}

impl<'a> Search<'a> {
    /// Reads the arguments after the source. `locate` returns the position of a member, or `None` without a key.
    fn read(
        args: Args<'a>,
        form: Form,
        may_store: bool,
        locate: impl Fn(&[u8]) -> Outcome<Option<Position>>,
    ) -> Outcome<Self> {
        let (mut search, is_search) = (Search::default(), form == Form::Search);
        let mut rest = match (form, args) {
            (Form::Radius, [longitude, latitude, radius, unit, rest @ ..]) => {
                (search.center, search.shape) =
                    (Some(position(longitude, latitude)?), Some(circle(radius, unit)?));
                rest
            }
            (Form::RadiusByMember, [member, radius, unit, rest @ ..]) => {
                let center = locate(member)?;
                // Without a key, Redis does not read the radius.
                let shape = if center.is_some() { circle(radius, unit)? } else { (Shape::Circle(0.0), 1.0) };
                (search.center, search.shape) = (Some(center.unwrap_or(Position::of(0.0))), Some(shape));
                rest
            }
            _ => args,
        };
        while let Some(word) = rest.split_off_first() {
            let is_circle = search.shape.map(|(shape, _)| matches!(shape, Shape::Circle(_)));
            let is_from_member = search.center.map(|_| search.is_from_member);
            match (&*word.to_ascii_lowercase(), rest) {
                (b"withdist", _) => search.with_distance = true,
                (b"withhash", _) => search.with_hash = true,
                (b"withcoord", _) => search.with_position = true,
                (b"any", _) => search.takes_any = true,
                (b"asc", _) => search.is_descending = Some(false),
                (b"desc", _) => search.is_descending = Some(true),
                (b"count", [count, after @ ..]) => {
                    let count = usize::try_from(whole(count)?).ok().filter(|count| *count > 0);
                    (search.count, rest) = (Some(count.ok_or("ERR COUNT must be > 0")?), after);
                }
                (b"storedist", _) if may_store && is_search => search.stores_distance = true,
                (word @ (b"store" | b"storedist"), [key, after @ ..]) if may_store && !is_search => {
                    (search.target, search.stores_distance, rest) = (Some(*key), word != b"store", after);
                }
                (b"frommember", [member, after @ ..]) if is_search && is_from_member != Some(false) => {
                    let center = locate(member)?.unwrap_or(Position::of(0.0));
                    (search.center, search.is_from_member, rest) = (Some(center), true, after);
                }
                (b"fromlonlat", [longitude, latitude, after @ ..]) if is_search && !search.is_from_member => {
                    (search.center, rest) = (Some(position(longitude, latitude)?), after);
                }
                (b"byradius", [radius, unit, after @ ..]) if is_search && is_circle != Some(false) => {
                    (search.shape, rest) = (Some(circle(radius, unit)?), after);
                }
                (b"bybox", [width, height, unit, after @ ..]) if is_search && is_circle != Some(true) => {
                    (search.shape, rest) = (Some(rectangle(width, height, unit)?), after);
                }
                _ => return Err(SYNTAX.into()),
            }
        }
        Ok(search)
    }

    /// Returns the number of values that the answer has beside each member.
    fn details(&self) -> usize {
        usize::from(self.with_distance) + usize::from(self.with_hash) + usize::from(self.with_position)
    }

    /// Returns the members in an area, with their distances in a unit. `O(log n + m log m)` for `m` members in
    /// the cells around it.
    fn find(&self, call: &Call<'_>, key: &[u8], area: Area, unit: f64) -> Vec<(f64, Row)> {
        let Some(ranks) = call.db.keys.ranks(key) else { return Vec::new() };
        let rank = |score: f64| ranks.count(|row| row.0.get() < score);
        let near = area.scores().flat_map(|scores| ranks.rows(rank(scores.start)..rank(scores.end)));
        let inside = near.filter_map(|row| Some((area.distance(Position::of(row.0.get()))?, row)));
        let count = self.count.unwrap_or(usize::MAX);
        let mut found: Vec<_> = inside.take(if self.takes_any { count } else { usize::MAX }).collect();
        // A count without an order asks for the nearest members.
        match self.is_descending.or((self.count.is_some() && !self.takes_any).then_some(false)) {
            Some(false) => found.sort_by(|a, b| a.0.total_cmp(&b.0)),
            Some(true) => found.sort_by(|a, b| b.0.total_cmp(&a.0)),
            None => {}
        }
        found.into_iter().take(count).map(|(distance, row)| (distance / unit, row.clone())).collect()
    }

    fn answer(&self, reply: &mut Reply, found: &[(f64, Row)]) {
        reply.list(found.len());
        for (distance, (score, member)) in found {
            if self.details() > 0 {
                reply.list(1 + self.details());
            }
            reply.bulk(member);
            if self.with_distance {
                put_distance(reply, *distance);
            }
            if self.with_hash {
                reply.number(score.get() as i64);
            }
            if self.with_position {
                put_position(reply, Position::of(score.get()));
            }
        }
    }
}

/// Reads a request, and returns it with the members that it finds.
fn find<'a>(
    call: &Call<'_>,
    args: Args<'a>,
    form: Form,
    may_store: bool,
) -> Outcome<(Search<'a>, Vec<(f64, Row)>)> {
    // `GEOSEARCHSTORE` names its target first.
    let target = (form == Form::Search && may_store).then_some(args[1]);
    let at = 1 + usize::from(target.is_some());
    let (key, name) = (args[at], String::from_utf8_lossy(args[0]));
    let members = call.db.keys.sorted(key)?;
    // As in Redis, a search in a missing key finds nothing, wherever it begins.
    let locate = |member: &[u8]| {
        let Some(members) = members else { return Ok(None) };
        let field = members.get(member).ok_or("ERR could not decode requested zset member")?;
        Ok(Some(Position::of(field.score())))
    };
    let mut search = Search::read(&args[at + 1..], form, may_store, locate)?;
    search.target = target.or(search.target);
    if search.target.is_some() && search.details() > 0 {
        let what = if form == Form::Search { "GEOSEARCHSTORE" } else { "STORE option in GEORADIUS" };
        return Err(
            format!("ERR {what} is not compatible with WITHDIST, WITHHASH and WITHCOORD options").into()
        );
    }
    let missing = |options: &str| format!("ERR exactly one of {options} can be specified for {name}");
    let center = search.center.ok_or_else(|| missing("FROMMEMBER or FROMLONLAT"))?;
    let (shape, unit) = search.shape.ok_or_else(|| missing("BYRADIUS and BYBOX"))?;
    if search.takes_any && search.count.is_none() {
        return Err("ERR the ANY argument requires COUNT argument".into());
    }
    let found = search.find(call, key, Area { center, shape }, unit);
    Ok((search, found))
}

fn stored_size(call: &Call<'_>, args: Args<'_>) -> Outcome<usize> {
    Ok(size_of_all(find(call, args, Form::Search, true)?.1.iter().map(|(_, (_, member))| member)))
}

fn search(call: &mut Call<'_>, form: Form, may_store: bool) -> Outcome {
    let (search, found) = find(call, call.args, form, may_store)?;
    let Some(target) = search.target else {
        search.answer(call.reply, &found);
        return Ok(());
    };
    let stored = |(distance, row): (f64, Row)| {
        if search.stores_distance { (Total::new(distance), row.1) } else { row }
    };
    let rows: Vec<Row> = found.into_iter().map(stored).collect();
    replace(call, target, rows, if form == Form::Search { "geosearchstore" } else { "georadiusstore" })
}
