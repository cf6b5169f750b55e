//! States in the formats of serde: a version, the facts that are ahead of it, the live facts as a
//! change that adds them, and the horizon, if there is one.

use alloc::vec::Vec;

use super::Causal;
use crate::causality::{Names, Version};
use crate::kernel::{Change, Delta, DotStore, Selection};

impl<S: DotStore> Causal<S> {
    fn from_parts(
        seen: Version,
        ahead: Version,
        horizon: Version,
        facts: S::Change,
    ) -> Result<Self, &'static str> {
        if !horizon.is_prefix() || !seen.covers(&horizon) {
            return Err("a state has settled events that it has not seen");
        }
        // A fact that is ahead was killed by an event that was seen.
        let mut sound = !seen.intersects(&ahead) && (ahead.is_empty() || !seen.is_empty());
        facts.visit(&mut |step| sound &= step.can_be_kept());
        if !sound {
            return Err("a state has live facts only, and no event that it has seen is ahead of it");
        }
        let mut state = Causal::<S>::default();
        state
            // A state is read as a delta that is applied to an empty state, with the checks of a
            // delta.
            .apply_within(Delta::from_parts(seen, facts, Vec::new())?, Names::FOR_SAVED)
            .map_err(|_| "a state cannot name so many replicas")?;
        if !ahead.covers(&state.context.ahead) {
            return Err("a state has deleted elements that it has neither seen nor recorded as ahead");
        }
        (state.context.ahead, state.context.horizon) = (ahead, horizon.into());
        Ok(state)
    }
}

#[derive(serde::Deserialize)]
#[serde(rename = "Causal", deny_unknown_fields)]
struct Wire<C> {
    version: Version,
    ahead: Version,
    facts: C,
    #[serde(default)]
    horizon: Version,
}

impl<S: DotStore<Change: serde::Serialize>> serde::Serialize for Causal<S> {
    fn serialize<Z: serde::Serializer>(&self, serializer: Z) -> Result<Z::Ok, Z::Error> {
        use serde::ser::SerializeStruct;

        // Formats that identify fields by position need them all.
        let horizon = !serializer.is_human_readable() || !self.context.horizon.is_empty();
        let mut wire = serializer.serialize_struct("Causal", if horizon { 4 } else { 3 })?;
        wire.serialize_field("version", &self.context.seen)?;
        wire.serialize_field("ahead", &self.context.ahead)?;
        wire.serialize_field(
            "facts",
            &self.store.export(&self.context.names, &Selection::new(&self.context.names, &self.context.seen)),
        )?;
        if horizon {
            wire.serialize_field("horizon", &self.context.horizon)?;
        } else {
            wire.skip_field("horizon")?;
        }
        wire.end()
    }
}

impl<'de, S: DotStore<Change: serde::Deserialize<'de>>> serde::Deserialize<'de> for Causal<S> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let wire = Wire::<S::Change>::deserialize(deserializer)?;
        Causal::from_parts(wire.version, wire.ahead, wire.horizon, wire.facts)
            .map_err(serde::de::Error::custom)
    }
}
