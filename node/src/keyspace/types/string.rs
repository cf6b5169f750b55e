//! Strings: a text or bytes.
//!
//! | one node | another node, concurrently | both read |
//! |---|---|---|
//! | sets `a` | sets `b` | the later one, by clock |
//! | sets `a` | deletes the key | `a` |
//!
//! Changes within a large string or a bitmap merge by [pages](crate::keyspace::entry::pages).

use rejoin::{Codec, Dot, ReplicaId, Version};

use crate::error::Error;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::pages::{Granularity, Patch, Text};
use crate::keyspace::entry::{Entry, NEVER, StringValue, View, patch, rewrite_text, set, set_text};

/// The number of intervals by which a token may be longer than the version of its shard.
const MAX_EXTRA_INTERVALS: usize = 64;

/// The increments of one counter that a read visits for its token. There may be millions while a member is away.
const MAX_TOKEN_INCREMENTS: usize = 1_000;

/// Returns an event that no node has, and that stands for a token.
fn digest_of(token: &Version) -> Option<Dot> {
    Dot::new(ReplicaId::from_u128(token.digest()), 1)
}

impl Keyspace {
    /// Returns the text or number of a key, to read a part of it.
    pub(crate) fn string(&self, key: &[u8]) -> Result<Option<Text<'_>>, Error> {
        self.part(key, View::text)
    }

    /// Returns a token that covers a key's value. The events of many pages, members or increments are
    /// scattered, and their own token would be too long for a header. The version of the shard covers them too.
    pub(crate) fn short_token(&self, key: &[u8]) -> Version {
        self.short_token_of(key, self.entry(self.of(key), key))
    }

    /// Does the same without a search for the entry of the key.
    pub(crate) fn short_token_of(&self, key: &[u8], entry: Option<&Entry>) -> Version {
        // A condition on a strong collection needs the exact token.
        let is_hot = |view: View<'_>| {
            !self.is_sequential && view.increments(None).any(|added| added.len() > MAX_TOKEN_INCREMENTS)
        };
        let is_scattered =
            |view: View<'_>| view.has_pages() || view.written().is_some() && view.len() > 0 || is_hot(view);
        let shard = self.replica(self.of(key));
        if entry.is_some_and(|entry| is_scattered(entry.view())) || self.hidden.contains_key(key) {
            return shard.version().clone();
        }
        let (token, all) = (entry.map_or_else(Version::new, |entry| shard.token_of(entry)), shard.version());
        if token.interval_count() <= all.interval_count() + MAX_EXTRA_INTERVALS {
            return token;
        }
        let mut short = all.clone();
        short.extend(digest_of(&token));
        short
    }

    /// Returns true if a key has exactly the facts that it had at a [short token](Self::short_token).
    pub(crate) fn matches_token(&self, key: &[u8], short: &Version) -> bool {
        let token = self.token(key);
        *short == token || digest_of(&token).is_some_and(|digest| short.contains(digest))
    }

    /// Replaces a value of any type by a string.
    pub(crate) fn set_string(&mut self, key: &[u8], value: StringValue) {
        let expires_at = value.expires_at();
        self.overwrite(key, |entry| set_text(entry, value));
        self.notify_set(key, expires_at);
    }

    /// Sets a string in place of the values that a token covers. Others stay as its siblings.
    pub(crate) fn set_string_over(
        &mut self,
        key: &[u8],
        value: StringValue,
        token: &Version,
    ) -> Result<(), Error> {
        // No client has read what is left of an invisible value, and it must not become visible again.
        if !self.has(key) {
            self.set_string(key, value);
            return Ok(());
        }
        let expires_at = value.expires_at();
        self.write_within(key, token, |entry| set(entry, value))?;
        self.notify_set(key, expires_at);
        Ok(())
    }

    fn notify_set(&mut self, key: &[u8], expires_at: u64) {
        self.notify(b'$', "set", key);
        if expires_at != NEVER {
            self.notify(b'g', "expire", key);
        }
    }

    /// Writes bytes into a string, or into a new one. The caller has checked its type and its new length.
    pub(crate) fn patch_string(
        &mut self,
        key: &[u8],
        patches: &[Patch<'_>],
        granularity: Granularity,
        event: &'static str,
    ) {
        // Without concurrent writes, a short bitmap needs no page. A node that is alone may be joined by one that creates it too.
        let granularity = if self.is_sequential { Granularity::Bytes } else { granularity };
        // Equal bits are written too, since they must win over a concurrent write. Redis announces only a change.
        let has_bytes = |old: Text<'_>| patches.iter().all(|(at, new)| old.get(*at..at + new.len()) == *new);
        let watch = self.changes.take_watch(key);
        let is_silent = (watch.is_some() || self.events.is_enabled(b'$'))
            && event == "setbit"
            && self.string(key).ok().flatten().is_some_and(has_bytes);
        self.begin_rewrite(key);
        self.write(key, |entry| patch(entry, patches, granularity));
        if let Some(watch) = watch {
            self.changes.resume(key, watch, !is_silent);
        }
        if !is_silent {
            self.notify(b'$', event, key);
        }
    }

    /// Replaces a string by one that was made from it. The expiry stays.
    pub(crate) fn rewrite_string(&mut self, key: &[u8], bytes: Vec<u8>, event: &'static str) {
        self.begin_rewrite(key);
        self.overwrite(key, |entry| rewrite_text(entry, bytes));
        self.notify(b'$', event, key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::sharding::Sharding;

    #[test]
    fn the_token_of_a_hot_field_is_exact_only_for_a_strong_key() {
        for (mut keys, is_strong) in
            [(Keyspace::new(Sharding::default()), false), (Keyspace::sequential(), true)]
        {
            keys.set_string(b"other", StringValue::new(&b"x"[..], NEVER));
            (0..=MAX_TOKEN_INCREMENTS).for_each(|_| _ = keys.increment_field(b"hash", b"field", 1));
            let short = keys.short_token(b"hash");
            assert!(short.covers(&keys.token(b"hash")));
            assert_eq!(keys.matches_token(b"hash", &short), is_strong);
        }
    }
}
