//! What a pass asks of its driver, and what it tells the driver.

use std::time::Duration;

use bytes::Bytes;
use model::LogIndex;

use super::{Before, Inventory, LeftAlone, Row};
use crate::catalog::{Evidence, Owner, Recording};
use crate::manifest::Held;
use crate::repair::Members;
use crate::segment_name::Segment;

/// A store that this origin can change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// The folder of this origin.
    #[default]
    Folder,
    /// The object store.
    Bucket,
}

/// One operation of I/O. The answer is [`Answer::Done`] unless the variant names another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Wait until this origin has applied everything that the Raft log has committed before this step.
    Barrier,
    /// Read the row from this origin's state, which may be behind the Raft log: [`Answer::Row`].
    ReadRow,
    /// Replace the row if it still has this version. Otherwise answer [`Answer::Conflict`].
    WriteRow {
        /// The version that was read.
        version: LogIndex,
        /// `None` removes the row.
        recording: Option<Recording>,
    },
    /// Say who the members are, without asking them: [`Answer::Members`]. Fails while this origin is no member.
    ReadMembers,
    /// Have this origin and each member that answers run [`Pass::inventory`](super::Pass::inventory): [`Answer::Folders`].
    ListFolders(Before),
    /// Have all other members run an inventory with [`Before::Tidy`]. Fails if one of them does.
    TidyOthers,
    /// Compare the folder with its manifest: [`Answer::Survey`].
    Survey,
    /// List the segments of a store: [`Answer::Listed`]. The list of the object store is in order.
    List(Place),
    /// Read the seal of a segment, without regard to neighbours: [`Answer::Owner`].
    ReadOwner(Place, Segment),
    /// Claim files in the folder, and then survey it: [`Answer::Survey`].
    ClaimFiles(Vec<Segment>),
    /// Claim objects in the object store.
    ClaimObjects(Vec<Segment>),
    /// Write an index of these objects if the recording is long.
    Index(Vec<Segment>),
    /// Take files that have vanished out of the manifest.
    Forget(Vec<Segment>),
    /// Read a segment from the member with this number, verify it, and store it in the folder.
    Fetch(Held, u64),
    /// Read and verify a file in the folder: [`Answer::File`].
    ReadFile(Segment),
    /// Have the member with this number store a file.
    Send(Held, u64, Bytes),
    /// Wait until no other pass of this origin removes the stream's objects, and keep the others out until
    /// [`Self::UnlockBucket`] or the end of the pass.
    LockBucket,
    /// See [`Self::LockBucket`].
    UnlockBucket,
    /// Read which other Raft logs use the object store: [`Answer::Neighbours`].
    ReadNeighbours,
    /// Read the seals and the claims of segments: [`Answer::Evidence`].
    ReadEvidence(Place, Vec<Segment>),
    /// Move segments to the trash: [`Answer::Removed`].
    Discard(Place, Vec<Segment>),
    /// Remove those claims of the last [`Self::ReadEvidence`] that name a removed object and no remaining one.
    ReleaseClaims {
        /// In order.
        removed: Vec<Segment>,
        /// In order.
        remaining: Vec<Segment>,
    },
    /// Read a file from the disk itself, and note in the manifest whether it is whole: [`Answer::Verified`].
    Verify(Segment),
    /// Leave the disk to others for this long.
    Pause(Duration),
}

/// The result of a [`Step`].
#[derive(Clone, Debug)]
pub enum Answer {
    /// The step has no other result.
    Done,
    /// `None` if the cluster has no catalog yet.
    Row(Option<Row>),
    /// Another write was faster. This origin has applied it.
    Conflict,
    /// Later steps name these members.
    Members(Members),
    /// The inventories of all origins.
    Folders {
        /// One for each of [`Members::others`]; `None` if that origin does not answer.
        others: Vec<Option<Inventory>>,
        /// The inventory of this origin.
        own: Vec<Held>,
    },
    /// The segments that the folder has or should have, in order.
    Survey(Vec<Held>),
    /// The segments of a store.
    Listed(Vec<Segment>),
    /// The Raft log that a seal names.
    Owner(Owner),
    /// The names of the other Raft logs.
    Neighbours(Vec<u64>),
    /// What is known about each segment.
    Evidence(Vec<(Segment, Evidence)>),
    /// How many of the segments were still there.
    Removed(u64),
    /// `None` if the file is damaged.
    File(Option<Bytes>),
    /// A file was read.
    Verified {
        /// The file has its checksum, or is gone.
        is_whole: bool,
        /// How long the step has taken.
        took: Duration,
    },
}

/// What a pass has found or done. The driver passes each event to the [`Schedule`](crate::repair::Schedule), and logs it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The recording needs a pass with [`Work::Count`](super::Work::Count).
    CountAgain,
    /// This origin has yet to make so many copies.
    Missing(u64),
    /// So many files in the folder are not verified.
    Unverified(u64),
    /// All segments that are damaged or gone in the folder, and of which no origin has a good copy.
    Lost(Vec<Held>),
    /// What a store has that is neither played nor removed.
    Left(Place, LeftAlone),
    /// So many deleted or replaced segments were removed from the folder.
    Removed(u64),
    /// So many copies were made.
    Restored(u64),
    /// So many segments of another server have become part of the recording.
    Adopted(usize),
}
