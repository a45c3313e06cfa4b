//! The kinds of problems. `docs/troubleshooting.md` has an entry for each.

use serde::{Deserialize, Serialize};

/// How urgent a problem is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Worth knowing. The server still counts as healthy.
    Info,
    /// Something is degraded, or will fail unless somebody acts.
    Warning,
    /// Something is off the air, or data is being lost.
    Critical,
}

impl Severity {
    /// The name in the API, the metric and the log.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

macro_rules! codes {
    ($($variant:ident $name:literal $severity:ident $remedy:literal,)*) => {
        /// A kind of problem. Its name never changes, because alerts and programs match it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Code {
            $(#[doc = $name] $variant,)*
        }

        impl Code {
            /// All codes.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// The name in the API, the metric and the log.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            /// How urgent such a problem is.
            #[must_use]
            pub const fn severity(self) -> Severity {
                match self { $(Self::$variant => Severity::$severity,)* }
            }

            /// What an operator can do.
            #[must_use]
            pub const fn remedy(self) -> &'static str {
                match self { $(Self::$variant => $remedy,)* }
            }
        }
    };
}

codes! {
    NoMedia "no_media" Critical "Check the encoder or camera, and its network.",
    VideoStopped "video_stopped" Critical "Check the video source of the encoder, or restart the encoder.",
    AudioStopped "audio_stopped" Critical "Check the audio source of the encoder, or turn the track off.",
    TimeStopped "time_stopped" Critical "Restart the encoder, or the pull with selvage pull restart.",
    Undecodable "undecodable" Critical "Restart the encoder, and set its key frame interval to 2 s.",
    EncoderSlow "encoder_slow" Warning "Lower the bit rate or the resolution, or give the encoder more CPU or bandwidth.",
    TrackSkipped "track_skipped" Warning "Set the source to one program of H.264 or HEVC and AAC, with regular key frames and without scrambling.",
    FramesDropped "frames_dropped" Warning "Check the network before the encoder or the gateway, the camera, or the server of the source.",
    OutOfSync "out_of_sync" Warning "Restart the encoder or the camera, and check the sample rate of its audio.",
    PacketsLost "packets_lost" Warning "Raise the SRT latency of the encoder, or lower its bit rate.",
    SrtLatency "srt_latency" Warning "Set the SRT latency of the encoder, or srt.latency, to four round trips or more.",
    NotForwarded "not_forwarded" Critical "Check the origins, and the network between them and this edge.",
    PublisherLost "publisher_lost" Warning "Start the encoder again, and turn on its automatic reconnect.",
    OnBackup "on_backup" Warning "Repair or start the main encoder. The stream returns to it by itself.",
    StandbySilent "standby_silent" Warning "Check that encoder or camera, and its network.",
    FallbackOnAir "fallback_on_air" Critical "Repair or start an encoder. To end the broadcast instead, run selvage kick with the name of the stream.",
    KeyFrames "key_frames" Warning "Set the key frame interval of the encoder to 2 s.",
    NotInHls "not_in_hls" Warning "Send H.264 and AAC, or add a rule that converts the stream.",
    VideoCodec "video_codec" Info "Send H.264 if every browser must play the stream.",
    NotInWebrtc "not_in_webrtc" Warning "Change the encoder's setting as the cause says, or give a worker FFmpeg and a free slot of jobs.transcodes.",
    WebrtcUnreachable "webrtc_unreachable" Warning "Set webrtc.addresses to the address at which clients reach this server, and open its port for UDP.",
    JobFailed "job_failed" Critical "Remove the cause; for a push or a pull, check the URL, the key and the other server. The job keeps trying.",
    DestinationBusy "destination_busy" Critical "Drop the other publisher at the destination; it may be the connection of a lost worker. At nginx-rtmp, set drop_idle_publisher 10s. The push tries again every 2 s.",
    JobStalled "job_stalled" Critical "Check the other server and the network, or the load of the worker; or restart the job.",
    JobLagging "job_lagging" Warning "Lower the bit rate, or give the worker more bandwidth or cores.",
    OnFallback "on_fallback" Warning "Repair the first source. The pull returns to it by itself.",
    AudioLost "audio_lost" Warning "Install or repair FFmpeg at the worker, set the source to AAC, or set copy_audio or drop_audio in the rule.",
    DemandUnmet "demand_unmet" Warning "Check the source if the name exists there. Viewers may also have mistyped it.",
    DemandLimited "demand_limited" Warning "Look for a client that invents stream names. The pulls start as soon as there is room.",
    JobLimit "job_limit" Critical "Remove or narrow rules, or look for a loop through another server.",
    NoWorker "no_worker" Critical "Start an edge with jobs.worker = true that can run this rule.",
    WrongPassphrase "wrong_passphrase" Warning "Set the same passphrase in the encoder and in the URL of the rule.",
    NotRecorded "not_recorded" Critical "Check the recording folder of the origin. Recording continues by itself.",
    RecordingStalled "recording_stalled" Critical "Check the disk of the origin, or use a faster one.",
    RecordingTruncated "recording_truncated" Critical "Start the origins or repair their disks, and do not restart this edge while it keeps the frames.",
    RecordingGap "recording_gap" Warning "Start origins that are down. Otherwise the frames are lost; the problems just before this one name the cause.",
    RecordingOff "recording_off" Warning "Run selvage record start for this stream if it should be recorded.",
    FileFailed "file_failed" Warning "Check record.files.folder, and get the missing file with selvage record export.",
    UploadFailed "upload_failed" Warning "Check the object store and its credentials. Segments wait on the origin's disk.",
    CopiesMissing "copies_missing" Warning "Check the disks of the other origins. Do not replace a disk until this ends.",
    RepairFailed "repair_failed" Warning "Make everything in the recording folder readable and writable for the server.",
    RecordingDamaged "recording_damaged" Critical "Check the disk. Copy the files from a backup, or accept the loss: remove them, or delete the session.",
    SegmentsVanished "segments_vanished" Warning "Find out what removes files from the recording folder, and copy them back from a backup.",
    SegmentsLeftAlone "segments_left_alone" Warning "Move the files to the folder of another stream to play them, or remove them.",
    StoreShared "store_shared" Warning "Give each cluster its own folder or prefix. If the other cluster is gone for good, remove its marker from the bucket.",
    DiskLow "disk_low" Warning "Free space, enlarge the disk, or set record.max_age or record.max_size.",
    DiskFull "disk_full" Critical "Free space, enlarge the disk, or delete recordings.",
    DiskUnwritable "disk_unwritable" Critical "Mount the disk for writing, give the server's user write permission, or free inodes.",
    FolderLost "folder_lost" Critical "Mount the disk again, or restore the folder from a backup and restart the node.",
    DiskStalled "disk_stalled" Critical "Check the disk or the network file system.",
    LogUnwritable "log_unwritable" Critical "Free space on the disk of the data folder, or repair the disk. The server continues by itself; a restart would end the running streams.",
    NodeSilent "node_silent" Critical "Start the node, or check its network. If it is an origin that is lost for good, run selvage cluster remove.",
    NoMajority "no_majority" Critical "Start the missing origins, or check the network between the origins.",
    SecondCluster "second_cluster" Critical "Start the missing origins. Give an origin with a wrong Raft log an empty folder, and start it with --join.",
    OriginBehind "origin_behind" Warning "Check the disk and the network of this origin.",
    NoOrigin "no_origin" Critical "Check the origins, the edge's setting origins, and the network between them.",
    MemoryShort "memory_short" Warning "Give the node more memory, or add edges. If one address holds most of it and is no proxy or school of yours, ban it.",
    ClockSkew "clock_skew" Warning "Synchronize the clocks of all nodes with NTP.",
    CertificateExpiring "certificate_expiring" Warning "Renew the certificate. The node reads the new file by itself.",
    CertificateInvalid "certificate_invalid" Critical "Replace the certificate. The node reads the new file by itself.",
    CertificateMissing "certificate_missing" Critical "Check what the cause names. The server keeps asking the certificate authority, and a restart asks at once.",
    RenewalFailed "renewal_failed" Warning "Check what the cause names before the certificate expires. The server keeps asking the certificate authority.",
    ConfigNotApplied "config_not_applied" Warning "Correct the file, or restart the node if the cause says so.",
    FolderUnusable "folder_unusable" Warning "Create or mount the folder, or correct the setting.",
    AdminWithoutTls "admin_without_tls" Warning "Set listen.rtmps and admin.require_tls = true, or turn admin.public off.",
    AuthorizationFailed "authorization_failed" Critical "Check the server that access.ask.url or access.tokens.key_url names.",
    WebhookFailed "webhook_failed" Warning "Check the server of events.url. Events are sent again by themselves.",
    TracesLost "traces_lost" Warning "Start the collector, or set trace.endpoint or OTEL_EXPORTER_OTLP_ENDPOINT to its port for OTLP over gRPC.",
}
