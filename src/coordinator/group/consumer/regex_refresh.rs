//! Resolves a group's regex subscriptions: a new pattern after the heartbeat that introduces it, and all patterns when
//! topics are created and periodically. A pattern matches only topics that the member that triggered the refresh may
//! describe. The last result applies until the next refresh.

use klamm_protocol::Str;
use klamm_security::authorization::{Operation, ResourceType};

use super::member::Member;
use super::regex::{Resolved, matching};
use super::{ConsumerGroup, metadata_hash, records};
use crate::group::State;
use crate::step::Step;
use crate::timers::Timer;

/// The minimum time between two refreshes.
const REFRESH_INTERVAL_MIN_MS: i64 = 10_000;

/// How a heartbeat changed its member's pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PatternChange {
    None,
    /// The new pattern is not resolved yet.
    Unresolved,
    /// The new pattern is already resolved, or the member no longer has one.
    Resolved,
}

impl State {
    /// Runs after the member's metadata was written, so the group's pattern counts are current. Deletes a pattern that
    /// no member uses, and schedules a refresh if one is due.
    pub(super) fn on_pattern_change(
        &mut self,
        step: &mut Step<'_>,
        group_id: &Str,
        before: &Member,
        after: &Member,
    ) -> PatternChange {
        let Some(group) = self.consumer_group(group_id) else { return PatternChange::None };
        let old = before.pattern();
        let new = after.pattern();
        let mut change = PatternChange::None;
        let mut is_new_here = false;
        let mut forgotten = None;
        if before.regex != after.regex {
            change = PatternChange::Unresolved;
            forgotten = old.filter(|old| group.patterns.of(old) == 0);
            match new {
                Some(new) => {
                    is_new_here = group.patterns.of(new) == 1;
                    if !is_new_here && group.resolved.contains_key(new) {
                        change = PatternChange::Resolved;
                    }
                }
                None if old.is_some() => change = PatternChange::Resolved,
                None => {}
            }
        }
        let refresh = group.refresh_is_due(step, is_new_here);
        if let Some(pattern) = forgotten {
            let tombstone = records::regex_tombstone(group_id, pattern);
            self.write(step, tombstone);
        }
        if refresh {
            if let Some(group) = self.consumer_group_mut(group_id) {
                group.authorization = step.authorization.clone();
            }
            step.timers.set(group_id, Timer::RegexRefresh, step.now.timer_ms);
        }
        change
    }

    /// Resolves all patterns of a group.
    pub(super) fn refresh_patterns(&mut self, step: &mut Step<'_>, group_id: &Str) {
        let Some(group) = self.consumer_group_mut(group_id) else { return };
        group.topics_are_new = false;
        let mut bump = false;
        let mut lookup = Vec::new();
        let authorization = group.authorization.clone();
        let is_authorized =
            |name: &str| authorization.allows(Operation::Describe, (ResourceType::Topic, name));
        for (pattern, _) in group.patterns.iter() {
            let resolved = Resolved {
                topics: matching(pattern, step.image, is_authorized),
                version: step.image.end_offset().0 - 1,
                timestamp_ms: step.now.wall_ms,
            };
            bump |= match group.resolved.get(pattern) {
                Some(before) => before.topics != resolved.topics,
                // A member may still have topics of its previous pattern.
                None => !resolved.topics.is_empty() || group.assigns_to_subscribers_of(pattern),
            };
            lookup.push(records::regex(group_id, pattern, &resolved));
        }
        for record in lookup {
            self.write(step, record);
        }
        self.bump_epoch_if(step, group_id, bump);
    }

    /// Bumps the group epoch if `bump` is set or the metadata hash has changed.
    pub(super) fn bump_epoch_if(&mut self, step: &mut Step<'_>, group_id: &Str, bump: bool) {
        let Some(group) = self.consumer_group_mut(group_id) else { return };
        group.metadata_is_stale = false;
        let hash = metadata_hash::of_group(group.topics.names(), step.image);
        if bump || hash != group.metadata_hash {
            let record = records::epoch(group_id, group.group_epoch + 1, hash);
            self.write(step, record);
        }
    }
}

impl ConsumerGroup {
    fn assigns_to_subscribers_of(&self, pattern: &Str) -> bool {
        let mut subscribers = self.members.values().filter(|member| member.pattern() == Some(pattern));
        subscribers.any(|member| self.target(&member.id).is_some_and(|target| !target.is_empty()))
    }

    fn refresh_is_due(&self, step: &Step<'_>, has_new: bool) -> bool {
        if self.patterns.is_empty() || step.timers.deadline_ms(&self.id, Timer::RegexRefresh).is_some() {
            return false;
        }
        let last = self.resolved.values().map(|resolved| resolved.timestamp_ms).next();
        let age_ms = last.map_or(i64::MAX, |last_ms| step.now.wall_ms.saturating_sub(last_ms));
        age_ms > REFRESH_INTERVAL_MIN_MS
            && (has_new
                || self.patterns.len() != self.resolved.len()
                || self.topics_are_new
                || age_ms > step.settings.consumer_regex_refresh_interval_ms)
    }
}
