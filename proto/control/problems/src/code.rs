//! The kinds of problems. `docs/reference/problems.md` is generated from this list.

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
    ($($topic:literal {
        $($(#[doc = $meaning:literal])+ $variant:ident $name:literal $severity:ident $remedy:literal,)*
    })*) => {
        /// A kind of problem. Its name never changes, because alerts and programs match it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Code {
            $($($(#[doc = $meaning])+ $variant,)*)*
        }

        impl Code {
            /// All codes, by their heading in the manual.
            pub const TOPICS: &[(&str, &[Self])] = &[$(($topic, &[$(Self::$variant,)*]),)*];

            /// The name in the API, the metric and the log.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $($(Self::$variant => $name,)*)* }
            }

            /// How urgent such a problem is.
            #[must_use]
            pub const fn severity(self) -> Severity {
                match self { $($(Self::$variant => Severity::$severity,)*)* }
            }

            /// The doc comment of the code, in Markdown.
            #[must_use]
            pub const fn meaning(self) -> &'static str {
                match self { $($(Self::$variant => concat!($($meaning),+),)*)* }
            }

            /// What an operator can do.
            #[must_use]
            pub const fn remedy(self) -> &'static str {
                match self { $($(Self::$variant => $remedy,)*)* }
            }
        }
    };
}

codes! {
    "Encoders and cameras" {
        /// The publisher is connected, but sends no audio or video.
        NoMedia "no_media" Critical "Check the encoder or camera, and its network.",
        /// Audio continues without video, or the announced video never came. Slides with irregular pauses raise no problem. Video
        /// that ends within its first ten frames looks like one slide.
        VideoStopped "video_stopped" Critical "Check the video source of the encoder, or restart the encoder.",
        /// Video continues without audio, or an RTMP or WHIP encoder has announced audio that never came.
        AudioStopped "audio_stopped" Critical "Check the audio source of the encoder, or turn the track off.",
        /// Frames arrive, but their timestamps stand still.
        TimeStopped "time_stopped" Critical "Restart the encoder, or the pull with selvage pull restart.",
        /// A track has had no key frame, or no sequence header, in its first 12 s.
        Undecodable "undecodable" Critical "Restart the encoder, and set its key frame interval to 2 s.",
        /// The stream arrives at less than 75 % of real time.
        EncoderSlow "encoder_slow" Warning "Lower the bit rate or the resolution, or give the encoder more CPU or bandwidth.",
        /// The video or audio of an SRT encoder or a pull is left out. Selvage cannot read its codec, or the track is
        /// scrambled, belongs to a second program, or has no key frames or parameter sets.
        TrackSkipped "track_skipped" Warning "Set the source to one program of H.264 or HEVC and AAC, with regular key frames and without scrambling.",
        /// An SRT encoder or the source of a pull delivers damaged frames, or lacks segments.
        FramesDropped "frames_dropped" Warning "Check the network before the encoder or the gateway, the camera, or the server of the source.",
        /// The clocks of audio and video differ in speed by more than a quarter.
        OutOfSync "out_of_sync" Warning "Restart the encoder or the camera, and check the sample rate of its audio.",
        /// Packets of an SRT publisher, pull or push were not repaired within the
        /// [latency](docs/encoders.md#latency), so frames are missing.
        PacketsLost "packets_lost" Warning "Raise the SRT latency of the encoder, or lower its bit rate.",
        /// [WebRTC](docs/watching.md#reduce-the-delay) viewers lack a track, because it needs a conversion that does
        /// not run.
        NotInWebrtc "not_in_webrtc" Warning "Change the encoder's setting as the cause says, or give a worker FFmpeg and a free slot of jobs.transcodes.",
        /// A WebRTC client has received the edge's answer with its [addresses](docs/encoders.md#webrtc-behind-a-router), but none of
        /// the client's packets has arrived. The problem ends when another client connects, or after 5 minutes.
        WebrtcUnreachable "webrtc_unreachable" Warning "Set webrtc.addresses to the address at which clients reach this server, and open its port for UDP.",
        /// The latency of an SRT publisher, pull or push is less than three round trips.
        SrtLatency "srt_latency" Warning "Set the SRT latency of the encoder, or srt.latency, to four round trips or more.",
        /// An encoder has lost its connection or its edge, and has not returned. This problem also begins if the
        /// encoder has lost its connection or needed the fallback three times in a row within seconds, or if the
        /// fallback's time is over.
        PublisherLost "publisher_lost" Warning "Start the encoder again, and turn on its automatic reconnect.",
        /// A [backup encoder](docs/fallback.md#add-a-backup-encoder) is on air.
        OnBackup "on_backup" Warning "Repair or start the main encoder. The stream returns to it by itself.",
        /// A source on [standby](docs/fallback.md#add-a-backup-encoder) is connected, but sends nothing, so it cannot go on air.
        StandbySilent "standby_silent" Warning "Check that encoder or camera, and its network.",
        /// A [backup encoder](docs/fallback.md#add-a-backup-encoder) has left while its stream is on air. The problem ends with the
        /// broadcast, or after `problems.remember`. A backup encoder is missed only if its priority is 2 or more, and the same leader
        /// has seen it during this broadcast.
        BackupLeft "backup_left" Warning "Start the backup encoder again, and turn on its automatic reconnect.",
        /// An encoder keeps trying to publish with a [key](docs/access.md#keys) that was replaced or has expired.
        OldKey "old_key" Warning "Enter the current key in the encoder. If the encoder is not yours, ban its address.",
        /// The [fallback](docs/fallback.md#add-a-fallback) is on air, because no encoder sends.
        FallbackOnAir "fallback_on_air" Critical "Repair or start an encoder. Otherwise press End broadcast in the console, or run selvage kick with the name of the stream.",
        /// No origin accepts the stream from the publisher's edge.
        NotForwarded "not_forwarded" Critical "Check the origins, and the network between them and this edge.",
        /// Key frames are 4.5 s or more apart.
        KeyFrames "key_frames" Warning "Set the key frame interval of the encoder to 2 s.",
        /// HLS [cannot carry](docs/reference/codecs.md) a codec of the stream, unless it is
        /// [converted](docs/qualities.md#convert-audio).
        NotInHls "not_in_hls" Warning "Send H.264 and AAC, or add a rule that converts the stream.",
        /// [Browsers cannot play](docs/reference/codecs.md#what-browsers-cannot-play) the first audio or video track: AC-3, AAC
        /// with a program config element, or H.264 with open GOPs. Converted audio is a problem only if the stream is recorded.
        NotInBrowsers "not_in_browsers" Warning "Change the encoder's setting as the cause says.",
        /// Some browsers cannot play the [video codec](docs/reference/codecs.md).
        VideoCodec "video_codec" Info "Send H.264 if every browser must play the stream.",
    }
    "Pushes, pulls and transcodes" {
        /// The attempts of a job keep failing. The cause is the job's [last error](docs/reference/api.md).
        JobFailed "job_failed" Critical "Remove the cause; for a push or a pull, check the URL, the key and the other server. The job keeps trying.",
        /// The destination of a push [has another publisher](docs/restream.md#what-can-go-wrong) of
        /// the stream, such as the dead connection of a lost worker.
        DestinationBusy "destination_busy" Critical "Drop the other publisher at the destination; it may be the connection of a lost worker. At nginx-rtmp, set drop_idle_publisher 10s. The push tries again every 2 s.",
        /// A job does not get started, or its destination or FFmpeg accepts no data. A destination that stops reading is noticed only
        /// when its receive buffer is full.
        JobStalled "job_stalled" Critical "Check the other server and the network, or the load of the worker; or restart the job.",
        /// The destination or FFmpeg is slower than the stream.
        JobLagging "job_lagging" Warning "Lower the bit rate, or give the worker more bandwidth or cores.",
        /// A pull uses a spare URL from its key `fallback`, because its [first source has
        /// failed](docs/cameras.md#when-the-camera-fails).
        OnFallback "on_fallback" Warning "Repair the first source. The pull returns to it by itself.",
        /// A pull publishes only video, because FFmpeg is missing or cannot [convert the audio](docs/cameras.md#audio).
        /// This problem also begins if the FFmpeg that converts audio for a pull, a push or WebRTC has hung.
        AudioLost "audio_lost" Warning "Install or repair FFmpeg at the worker, set the source to AAC, or set copy_audio or drop_audio in the rule.",
        /// The FFmpeg that converts audio for a push, a pull or viewers is more than 3 s behind the video.
        AudioLate "audio_late" Warning "Give the worker more CPU, or set the encoder to AAC so that no conversion is needed.",
        /// A track arrives, but the destination of a push or an SRT viewer does not get its frames.
        TrackNotSent "track_not_sent" Warning "Change the encoder's codec as the cause says, or make it send audio and video together.",
        /// A pull on demand has a pattern, and its source has delivered nothing for a name that a viewer asked for.
        DemandUnmet "demand_unmet" Warning "Check the source if the name exists there. Viewers may also have mistyped it.",
        /// Viewers ask for more streams than [may start at a time](docs/reference/limits.md).
        DemandLimited "demand_limited" Warning "Look for a client that invents stream names. The pulls start as soon as there is room.",
        /// The rules ask for more jobs than [a cluster runs](docs/reference/limits.md), possibly because of a
        /// loop.
        JobLimit "job_limit" Critical "Remove or narrow rules, or look for a loop through another server.",
        /// No [worker](docs/clustering.md#where-jobs-run) can run the job, or the last edge with its rule is gone.
        NoWorker "no_worker" Critical "Start an edge with jobs.worker = true that has the rule, allows its host, and has FFmpeg if the rule needs it.",
        /// A rule has no job now, and no [worker](docs/clustering.md#where-jobs-run) could run one when its stream goes on air.
        RuleUnready "rule_unready" Warning "Start an edge with jobs.worker = true that has the rule, allows its host, and has FFmpeg if the rule needs it.",
        /// A worker cannot read the image or the file of a [fallback](docs/fallback.md#add-a-fallback), or cannot encode the
        /// default fallback.
        FallbackUnready "fallback_unready" Warning "Put the image or the file where the rule expects it, or repair FFmpeg at the worker.",
        /// A push is paused, because it is from a [backup](docs/storage.md#restore).
        PushPaused "push_paused" Warning "Make sure that the original server no longer sends, and run selvage push start with the name of the rule. Or remove the rule.",
        /// An SRT handshake has failed, because the passphrases differ.
        WrongPassphrase "wrong_passphrase" Warning "Set the same passphrase in the encoder and in the URL of the rule.",
    }
    "Recordings and disks" {
        /// A stream that should be recorded loses its frames.
        NotRecorded "not_recorded" Critical "Remove the cause, and check the recording folder of the origin. Recording continues by itself.",
        /// Segments wait for a disk that hangs or is too slow.
        RecordingStalled "recording_stalled" Critical "Check the disk of the origin, or use a faster one.",
        /// Listing the segments of a recording has taken a second or longer. Viewers wait that long, and are refused after six seconds.
        ListingSlow "listing_slow" Warning "Check the disk or the network file system of record.folder, or use a faster one.",
        /// Frames in the middle of a publish were not recorded, after a long outage or a disk failure. A missing
        /// beginning or end, and a pause by `selvage record stop`, do not count as gaps. An origin that restarts
        /// forgets the gaps that it has found.
        RecordingGap "recording_gap" Warning "Start origins that are down. Otherwise the frames are lost; the problems just before this one name the cause.",
        /// A publish has ended, and no origin has stored its last seconds. The publisher's edge keeps these frames for 10 minutes,
        /// and then drops them. An edge keeps at most 256 MiB of such frames, and waits up to 6 s for an origin when it shuts down.
        RecordingTruncated "recording_truncated" Critical "Start the origins or repair their disks, and do not restart this edge while it keeps the frames.",
        /// A rule or the publisher asks for a recording, but recording was turned off for this stream, which belongs to
        /// no channel.
        RecordingOff "recording_off" Warning "Run selvage record start if the stream should be recorded. Otherwise take it out of record.streams.",
        /// The last [file](docs/recordings.md#write-files-automatically) could not be written. The problem ends when a
        /// later file is written.
        FileFailed "file_failed" Warning "Check record.files.folder, and get the missing file with selvage record export.",
        /// The [object store](docs/storage.md#object-storage) accepts no segments.
        UploadFailed "upload_failed" Warning "Check the object store and its credentials. Segments wait on the origin's disk.",
        /// Segments lack [copies](docs/storage.md#copies), and none are being made.
        CopiesMissing "copies_missing" Warning "Check the other origins and their disks. Do not replace a disk until this ends.",
        /// Recordings cannot be checked, or old ones cannot be removed.
        RepairFailed "repair_failed" Warning "Make everything in the recording folder readable and writable for the server.",
        /// Segments fail their [checksum](docs/storage.md#recordings-are-missing-or-damaged), and there is no good copy. The cause
        /// lists the times of these segments.
        RecordingDamaged "recording_damaged" Critical "Check the disk. Copy the files from a backup, or accept the loss: delete the session, or remove them and run selvage record forget.",
        /// Something has removed files from the recording folder, and there is no copy. The problem is shown for an
        /// hour.
        SegmentsVanished "segments_vanished" Warning "Find out what removes files from the recording folder, and copy them back from a backup.",
        /// The catalog knows media that is [in no store](docs/storage.md#recordings-are-missing-or-damaged): a disk is not mounted,
        /// or a folder or a bucket has lost files. Backups are incomplete meanwhile.
        RecordingMissing "recording_missing" Critical "Mount the disk, or copy the files back from a backup. If they are gone for good, run selvage record forget with the name of the stream.",
        /// The object store refuses to remove the segments of a deleted recording, or to empty its
        /// [trash](docs/storage.md#the-trash).
        RemovalFailed "removal_failed" Warning "Allow the credentials to copy and delete objects. The origins keep trying.",
        /// Files of a deleted or replaced recording were not removed, because they [may belong to another
        /// server](docs/storage.md#files-of-other-servers).
        SegmentsLeftAlone "segments_left_alone" Warning "Move the files to the folder of another stream to play them, or remove them.",
        /// [another cluster](docs/storage.md#files-of-other-servers) uses the recording folder or the bucket's
        /// prefix.
        StoreShared "store_shared" Warning "Give each cluster its own folder or prefix. If the other cluster is gone for good, remove its marker from the bucket.",
        /// A disk will be full within `problems.disk`, or is nearly full. Or the recordings are near `record.max_size`.
        DiskLow "disk_low" Warning "Free space, enlarge the disk, raise record.max_size, or set record.max_age.",
        /// The free space is less than `record.keep_free` on the disk of the recordings, or less than 128 MiB on the
        /// disk of the Raft log. Or the recordings have reached `record.max_size`.
        DiskFull "disk_full" Critical "Delete recordings, enlarge the disk, or raise record.max_size.",
        /// No file can be created in the recording folder or the data folder. The origin is not ready.
        DiskUnwritable "disk_unwritable" Critical "Mount the disk for writing, give the server's user write permission, or free inodes.",
        /// The data folder or the recording folder was removed, replaced or unmounted.
        FolderLost "folder_lost" Critical "Mount the disk again, or restore the folder from a backup and restart the node.",
        /// The disk of the Raft log is full, fails or hangs. Running streams continue, but [nothing new can
        /// begin](docs/storage.md#the-disk-is-full-or-fails).
        LogUnwritable "log_unwritable" Critical "Free space on the disk of the data folder, or repair the disk. The server continues by itself; a restart would end the running streams.",
        /// A disk does not answer.
        DiskStalled "disk_stalled" Critical "Check the disk or the network file system.",
        /// `vod.folder`, `apps.folder` or `record.files.folder` cannot be used.
        FolderUnusable "folder_unusable" Warning "Create or mount the folder, or correct the setting.",
    }
    "Nodes and their configuration" {
        /// An origin does not answer, or an edge has vanished without shutting down.
        NodeSilent "node_silent" Critical "Start the node, or check its network. If it is an origin that is lost for good, run selvage cluster remove.",
        /// A [draining](docs/clustering.md#drain) edge keeps an encoder or a push until its broadcast ends.
        DrainWaits "drain_waits" Info "Nothing. To end the wait, run selvage drain --now at that edge.",
        /// The same, and the edge disconnects the encoder or the push within 30 minutes.
        DrainDeadline "drain_deadline" Warning "Restart the encoder at a good moment, or start a backup encoder. A push continues at another worker.",
        /// `selvage serve` was [asked to restart](docs/install.md#upgrades), as after an upgrade of its package, and waits until nothing is on air.
        UpdateWaits "update_waits" Info "Nothing. To update at once, which interrupts the broadcast, run systemctl restart selvage.",
        /// An origin knows no leader, so nothing new can start.
        NoMajority "no_majority" Critical "Start the missing origins, or check the network between the origins.",
        /// Origins have [two Raft logs](docs/clustering.md#what-can-go-wrong), usually because one lost its disk and started
        /// without `--join`.
        SecondCluster "second_cluster" Critical "Start the missing origins. Give an origin with a wrong Raft log an empty folder, and start it with --join. If the new Raft log is intended, stop the old origins and restart the nodes that report this problem.",
        /// An origin lacks the newest entries of the Raft log, or was removed from the cluster. Its [readiness
        /// probe](docs/troubleshooting.md#an-origin-is-not-ready) gives the reason.
        OriginBehind "origin_behind" Warning "Check the disk and the network of this origin.",
        /// An edge is not ready, usually because it reaches no origin.
        NoOrigin "no_origin" Critical "Check the origins, the edge's setting origins, the link secret, and the network between the edge and the origins.",
        /// The [memory budget](docs/reference/limits.md#the-memory-budget) of a node refuses viewers, or shared objects have used their share of an origin's memory.
        MemoryShort "memory_short" Warning "Give the node more memory, or add edges. If one address holds most of it and is no proxy or school of yours, ban it.",
        /// A node's clock differs from the origins' by 5 s or more.
        ClockSkew "clock_skew" Warning "Synchronize the clocks of all nodes with NTP.",
        /// A node's clock shows a date before 2020, as on a machine without a battery before NTP has answered.
        ClockUnset "clock_unset" Warning "Set the clock, and let the server start after NTP. Until then recordings get wrong dates, and tokens do not expire.",
        /// A certificate expires within `problems.certificate`.
        CertificateExpiring "certificate_expiring" Warning "Renew the certificate. The node reads the new file by itself.",
        /// A certificate has expired, or is not valid yet.
        CertificateInvalid "certificate_invalid" Critical "Replace the certificate, or correct the clock. The node reads a new file by itself.",
        /// A server with a `domain` has [no valid certificate](docs/https.md#when-there-is-no-certificate), so HTTPS
        /// and RTMPS do not work.
        CertificateMissing "certificate_missing" Critical "Check what the cause names. The server keeps asking the certificate authority, and the cause says when.",
        /// The certificate of the `domain` is still valid, but its [renewal has
        /// failed](docs/https.md#when-there-is-no-certificate).
        RenewalFailed "renewal_failed" Warning "Check what the cause names before the certificate expires. The server keeps asking the certificate authority.",
        /// A configuration file, a key file or a certificate has
        /// [changed](docs/configuration.md#changes-while-a-node-runs), and the change is not in effect.
        ConfigNotApplied "config_not_applied" Warning "Correct the file, or restart the node if the cause says so.",
        /// The data is from a [backup, a copy or a lost data folder](docs/storage.md#restore), and may lack later changes. Only
        /// operators are admitted, no job runs, and nothing is deleted.
        ServerClosed "server_closed" Critical "Run selvage open, which shows what will open and asks before it opens the server.",
        /// Access rules, tokens or a webhook have guarded this data, and an edge's configuration [has none](docs/access.md#missing-rules).
        RulesMissing "rules_missing" Critical "Give the node its configuration file. To admit everybody instead, run selvage open.",
        /// The [access rules](docs/access.md#rules) of an edge refuse every viewer of a public channel, or the tokens that a
        /// private channel admits.
        ChannelClosed "channel_closed" Warning "Allow play for the stream in the access rules, or change the channel's setting.",
        /// An application has lost its [script](docs/scripts.md#access), so its clients are refused.
        ScriptMissing "script_missing" Warning "Deploy the script with selvage app deploy, or open the application with selvage app forget.",
        /// A public port accepts the admin token without TLS.
        AdminWithoutTls "admin_without_tls" Warning "Set listen.rtmps and admin.require_tls = true, or turn admin.public off.",
        /// The [authorization webhook](docs/webhooks.md#authorization-webhook) or the key set for tokens does not answer.
        AuthorizationFailed "authorization_failed" Critical "Check the server that access.ask.url or access.tokens.key_url names.",
        /// The [event webhook](docs/webhooks.md#event-webhook) accepts no events, or rejects one of them.
        WebhookFailed "webhook_failed" Warning "Check the server of events.url. Events are sent again by themselves.",
        /// The collector of [traces](docs/monitoring.md#traces) accepts no spans.
        TracesLost "traces_lost" Warning "Start the collector, or set trace.endpoint or OTEL_EXPORTER_OTLP_ENDPOINT to its port for OTLP over gRPC, usually 4317.",
    }
}
