//! Enforces `record.max_size` at one origin. At the limit, new segments are refused and old ones stay.

/// The space of the recordings in one folder.
#[derive(Clone, Copy, Debug)]
pub struct Quota {
    /// 0 is no limit.
    max_bytes: u64,
    used_bytes: u64,
    /// The size of the last segment, if it was refused. Smaller ones are refused too, because they would only make fragments.
    refused_bytes: u64,
}

/// How much of a [`Quota`] is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// Less than nine tenths.
    Roomy,
    /// Segments are still accepted.
    NearlyFull,
    /// Segments are refused.
    Full,
}

impl Quota {
    /// A `max_bytes` of 0 is no limit.
    #[must_use]
    pub const fn new(max_bytes: u64) -> Self {
        Self {
            max_bytes,
            used_bytes: 0,
            refused_bytes: 0,
        }
    }

    /// Replaces the running count with a measurement of the folder.
    pub const fn set_used(&mut self, bytes: u64) {
        self.used_bytes = bytes;
    }

    /// A segment was written.
    pub const fn add(&mut self, bytes: u64) {
        self.used_bytes = self.used_bytes.saturating_add(bytes);
    }

    /// A segment was removed, or moved to the trash.
    pub const fn remove(&mut self, bytes: u64) {
        self.used_bytes = self.used_bytes.saturating_sub(bytes);
    }

    /// Whether a segment of this size may be written.
    pub fn admit(&mut self, bytes: u64) -> bool {
        let needed = bytes.max(self.refused_bytes);
        let fits = self.has_room(needed);
        // A segment above the whole limit must not block an empty folder.
        self.refused_bytes = if fits { 0 } else { needed.min(self.max_bytes) };
        fits
    }

    /// How much of the limit is used.
    #[must_use]
    pub fn level(&self) -> Level {
        if !self.has_room(self.refused_bytes.max(1)) {
            Level::Full
        } else if !self.has_room(self.max_bytes / 10) {
            Level::NearlyFull
        } else {
            Level::Roomy
        }
    }

    const fn has_room(&self, bytes: u64) -> bool {
        self.max_bytes == 0 || self.used_bytes.saturating_add(bytes) <= self.max_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_folder_refuses_until_the_refused_segment_would_fit() {
        let mut quota = Quota::new(1_000);
        quota.set_used(850);
        assert_eq!((quota.admit(100), quota.level()), (true, Level::Roomy));
        quota.add(100);
        assert_eq!(quota.level(), Level::NearlyFull);
        assert!(!quota.admit(100) && !quota.admit(10));
        assert_eq!(quota.level(), Level::Full);
        quota.remove(100);
        assert_eq!((quota.level(), quota.admit(10)), (Level::Roomy, true));
    }

    #[test]
    fn zero_is_no_limit() {
        let mut quota = Quota::new(0);
        quota.set_used(u64::MAX);
        assert_eq!((quota.admit(100), quota.level()), (true, Level::Roomy));
    }
}
