//! Reads and encodes the clips of fallbacks. Streams with the same rule and the same format share one.

use std::future::pending;
use std::io::Read as _;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use jobs::fallback::{Clip, Collector, Format, Settings};
use jobs::fallback_encoding::{self, File, Input};
use jobs::limits::STALL;
use jobs::memory::{Price, Size};
use jobs::wire::{Failure, State};
use model::{Backoff, MediaTime, StreamKey};
use node::task::{Boxed, boxed};
use settings::poster::Slot;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::{Mutex, watch};
use tokio::time::{sleep, timeout};

use super::excerpt::{Excerpt, Review};
use super::pictures::{self, Picture};
use crate::ffmpeg::{self, Ffmpeg, Launch};
use crate::job::{Context, Job};
use crate::permits::BufferPermit;
use edge_access::{Grant, Play};
use edge_cluster::library::{Audience, Found};
use edge_observe::trace::Fault;

/// Bytes of an image file.
const IMAGE_BYTES_MAX: usize = 16 << 20;
/// How often a job checks that its picture is the channel's.
const RECHECK_EVERY: Duration = Duration::from_secs(2);
/// The pauses after a clip could not be made.
const PAUSES: Backoff = Backoff {
    first: Duration::from_secs(2),
    longest: Duration::from_secs(30),
};

/// The clips that the jobs of a worker hold. Each lock is held while a clip is made, so at most two FFmpegs run, and an image
/// never waits for a long file.
#[derive(Default)]
pub struct Clips {
    images: Shelf,
    files: Shelf,
    /// For private channels.
    private_files: Shelf,
}

#[derive(Default)]
struct Shelf(Mutex<Vec<(Settings, Format, Weak<Prepared>)>>);

pub(super) struct Prepared {
    pub(super) clip: Arc<Clip>,
    /// `None` unless the clip is made of a recording.
    pub(super) excerpt: Option<Arc<Excerpt>>,
    _permit: BufferPermit,
}

impl Prepared {
    /// See [`Excerpt::is_withdrawn`].
    pub(super) fn is_withdrawn(&self) -> bool {
        self.excerpt.as_deref().is_some_and(Excerpt::is_withdrawn)
    }
}

/// The best clip that a job has so far.
pub(super) type Ready = watch::Sender<Option<Arc<Prepared>>>;

/// The part of a fallback clip that has been read so far.
struct Growing {
    collector: Collector,
    permit: BufferPermit,
}

/// What a clip shows.
#[derive(Clone, Copy)]
pub(super) enum Content {
    /// What the job's rule says.
    Fallback,
    /// The poster of the stream's channel.
    StartingSoon,
}

/// Keeps a clip of the encoder's format in `ready`. A failure leaves the last clip there, so it takes nothing off the air.
pub(super) async fn keep_ready(
    (job, content): (&Job, Content),
    mut formats: watch::Receiver<Option<Format>>,
    ready: &Ready,
) -> ! {
    loop {
        let Some(format) = *formats.borrow_and_update() else {
            let _ = formats.changed().await;
            continue;
        };
        let picture = picture_for(job, content);
        let replaced = async {
            while picture_for(job, content) == picture {
                sleep(RECHECK_EVERY).await;
            }
        };
        tokio::select! {
            Ok(()) = formats.changed() => {}
            () = replaced => {}
            never = boxed(insist((job, content), format, ready)) => match never {},
        }
    }
}

/// `None` if the clip shows no image of a channel.
fn picture_for(job: &Job, content: Content) -> Option<Picture> {
    let slot = match content {
        Content::Fallback => job.rule.definition.slate.picture.then_some(Slot::Picture)?,
        Content::StartingSoon => Slot::Poster,
    };
    Picture::of(&job.context, &job.stream.path(), slot)
}

async fn insist((job, content): (&Job, Content), format: Format, ready: &Ready) -> ! {
    loop {
        boxed(prepare_at_last((job, content), format, ready)).await;
        let Some(excerpt) = ready
            .borrow()
            .as_ref()
            .and_then(|clip| clip.excerpt.clone())
        else {
            break;
        };
        let mut review = Review::of(&excerpt);
        while review.is_open(job).await {
            sleep(super::LOOK_EVERY).await;
        }
        ready.send_replace(None);
    }
    pending().await
}

async fn prepare_at_last((job, content): (&Job, Content), format: Format, ready: &Ready) {
    let mut failures = 0;
    while let Err(failure) = prepare((job, content), format, ready).await {
        match job.status().state == State::Running {
            true => job.report(failure),
            false => job.fail(failure),
        }
        failures += 1;
        sleep(PAUSES.after(failures)).await;
    }
    if job.status().state == State::Waiting {
        job.enter(State::Idle);
    }
}

async fn prepare(
    (job, content): (&Job, Content),
    format: Format,
    ready: &Ready,
) -> Result<(), Failure> {
    let (plain, clips) = (Settings::default(), &job.context.clips);
    let picture = picture_for(job, content);
    let (settings, is_stream) = match content {
        Content::Fallback => (
            &job.rule.definition.slate,
            super::other_stream(job)?.is_some(),
        ),
        Content::StartingSoon => (&plain, false),
    };
    // Nothing is on air yet, so "starting soon" waits for its picture.
    if let (Content::StartingSoon, Some(picture)) = (content, &picture) {
        ready.send_replace(Some(boxed(of_picture(job, picture, format)).await?));
        return Ok(());
    }
    // The neutral image is made in a moment. It stands in until the operator's fallback is ready, or if that fails.
    let neutral = match ffmpeg::is_installed(&job.context.settings) {
        true => {
            clips
                .images
                .get(
                    &plain,
                    format,
                    boxed(encode(job, Input::Neutral, Bytes::new(), format)),
                )
                .await
        }
        false => Err(Failure::new("ffmpeg", "FFmpeg is not installed")),
    };
    if let Ok(neutral) = &neutral {
        ready.send_replace(Some(neutral.clone()));
    }
    if is_stream {
        return Ok(());
    }
    let clip = if settings.picture {
        boxed(of_picture(
            job,
            &picture.ok_or_else(pictures::missing)?,
            format,
        ))
        .await
    } else if settings.has_image() {
        clips
            .images
            .get(settings, format, boxed(of_image(job, format)))
            .await
    } else if settings.file.is_empty() {
        neutral
    } else {
        let shelf = match grant(&job.context, &settings.file, &job.stream)?.audience() {
            Audience::Viewer => &clips.files,
            Audience::Invited | Audience::Operator => &clips.private_files,
        };
        shelf
            .get(settings, format, boxed(of_file(job, format, neutral.err())))
            .await
    };
    ready.send_replace(Some(clip?));
    Ok(())
}

impl Shelf {
    async fn get(
        &self,
        settings: &Settings,
        format: Format,
        make: Boxed<'_, Result<Prepared, Failure>>,
    ) -> Result<Arc<Prepared>, Failure> {
        let mut all = self.0.lock().await;
        all.retain(|(.., clip)| clip.upgrade().is_some_and(|it| !it.is_withdrawn()));
        let mut same = all.iter().filter(|it| (&it.0, it.1) == (settings, format));
        if let Some(known) = same.find_map(|(.., clip)| clip.upgrade()) {
            return Ok(known);
        }
        let made = Arc::new(make.await?);
        all.push((settings.clone(), format, Arc::downgrade(&made)));
        Ok(made)
    }
}

async fn of_image(job: &Job, format: Format) -> Result<Prepared, Failure> {
    let mut permit = job.buffer_permit();
    let (input, file) = read_image(&job.context, &job.rule.definition.slate).await?;
    permit.cover(file.len())?;
    encode(job, input, file, format).await
}

async fn of_picture(
    job: &Job,
    picture: &Picture,
    format: Format,
) -> Result<Arc<Prepared>, Failure> {
    let name = Settings {
        picture: true,
        image: picture.image.id.clone(),
        ..Settings::default()
    };
    let make = async {
        let mut permit = job.buffer_permit();
        permit.cover(picture.image.bytes)?;
        let file = picture.read(&job.context).await?;
        encode(job, kind_of(&file)?, file, format).await
    };
    job.context
        .clips
        .images
        .get(&name, format, boxed(make))
        .await
}

fn kind_of(image: &[u8]) -> Result<Input<'static>, Failure> {
    let why = "the image cannot be used: it is neither PNG nor JPEG nor WebP";
    Input::of_image(image).ok_or_else(|| Failure::new("fallback", why))
}

/// Checks that the image or the file of a fallback can be read.
pub(super) async fn check(context: &Context, settings: &Settings) -> Result<(), Failure> {
    match settings.has_image() {
        true => read_image(context, settings).await.map(drop),
        false => {
            // The rule may be for any stream, so the check counts all broadcasts that the recording's own viewers get.
            let own = super::named(&settings.file).ok_or_else(|| invalid_name(&settings.file))?;
            find_file(context, &settings.file, &own).await.map(drop)
        }
    }
}

async fn read_image(
    context: &Context,
    settings: &Settings,
) -> Result<(Input<'static>, Bytes), Failure> {
    let unusable =
        |why: &str| Failure::new("fallback", &format!("the image cannot be used: {why}"));
    let named = || Some(context.settings.images.as_ref()?.join(&settings.image));
    let path = settings.image_path.clone().or_else(named);
    let path = path.ok_or_else(|| unusable("jobs.images is not set at the worker"))?;
    let file = node::task::spawn_blocking(move || {
        read(&path).map_err(|why| format!("{}: {why}", path.display()))
    })
    .await;
    let file = file
        .unwrap_or_else(|why| Err(why.to_string()))
        .map_err(|why| unusable(&why))?;
    Ok((kind_of(&file)?, file))
}

fn read(path: &Path) -> std::io::Result<Bytes> {
    // Opening a named pipe would block.
    let metadata = std::fs::metadata(path)?;
    if !metadata.is_file() || metadata.len() > IMAGE_BYTES_MAX as u64 {
        return Err(std::io::Error::other(format!(
            "expected a file of at most {} MiB",
            IMAGE_BYTES_MAX >> 20
        )));
    }
    let mut file = Vec::new();
    std::fs::File::open(path)?
        .take(IMAGE_BYTES_MAX as u64)
        .read_to_end(&mut file)?;
    Ok(file.into())
}

/// `no_encoder` says why FFmpeg cannot make this format, if that is known. The file is then played as it is.
async fn of_file(
    job: &Job,
    format: Format,
    no_encoder: Option<Failure>,
) -> Result<Prepared, Failure> {
    let file = load(job).await?;
    let is_suitable = file.clip.format().suits(&format) && !file.clip.is_transformed();
    match no_encoder {
        Some(_) if is_suitable => Ok(file),
        None if is_suitable && file.clip.is_like_live() => Ok(file),
        Some(Failure { code, message }) => {
            let why = format!(
                "the file differs from the encoder in codec, size, rotation, frame rate or audio, and is played as it is: {message}"
            );
            job.report(Failure::new(&code, &why));
            Ok(file)
        }
        None => {
            let encoded = encode(job, Input::Clip(&file.clip), Bytes::new(), format).await?;
            Ok(Prepared {
                excerpt: file.excerpt,
                ..encoded
            })
        }
    }
}

fn unusable_file(name: &str, why: &str) -> Failure {
    Failure::new(
        "fallback",
        &format!("the file {name} cannot be used: {why}"),
    )
}

fn invalid_name(name: &str) -> Failure {
    unusable_file(name, "its name is invalid")
}

/// The grant for a VOD file or a recording in the fallback of the stream `shown_on`.
fn grant(context: &Context, name: &str, shown_on: &StreamKey) -> Result<Grant<Play>, Failure> {
    let file = super::named(name).ok_or_else(|| invalid_name(name))?;
    Grant::replay_for(&context.gate, shown_on, file)
        .ok_or_else(|| unusable_file(name, "it belongs to a private channel, or needs a key"))
}

/// The segments of a VOD file or a recording, and the grant that opens them.
async fn find_file(
    context: &Context,
    name: &str,
    shown_on: &StreamKey,
) -> Result<(Grant<Play>, Found), Failure> {
    let grant = grant(context, name, shown_on)?;
    let found = context.recordings.find(&grant).await;
    if found.timeline.entries().is_empty() {
        let why = found.why_nothing(context.streams.is_cut_off());
        return Err(unusable_file(name, &why.text));
    }
    Ok((grant, found))
}

/// More of a long recording than any fallback keeps.
const UNFOLDED_MS: u64 = 6 * 3_600_000;

async fn load(job: &Job) -> Result<Prepared, Failure> {
    let (name, recordings) = (&job.rule.definition.slate.file, &job.context.recordings);
    let unusable = |why: &str| unusable_file(name, why);
    let generation = recordings.generation(grant(&job.context, name, &job.stream)?.stream());
    let (grant, found) = find_file(&job.context, name, &job.stream).await?;
    let (mut growing, mut made_of) = (Growing::new(job), Vec::new());
    let unfolded = recordings.unfold(&grant, &found.timeline, 0..UNFOLDED_MS, 0);
    let (timeline, _permit) = unfolded
        .await
        .map_err(|why| unusable(&Fault::from(why).text))?;
    for entry in timeline.entries().iter().take_while(|it| !it.is_fold()) {
        made_of.push(*entry);
        let loaded = recordings.load(&grant, &entry.segment).await;
        let loaded = loaded.map_err(|why| unusable(&Fault::from(why).text))?;
        let mut frames = loaded
            .in_force
            .iter()
            .chain(loaded.frames.iter().map(|it| &it.frame));
        let goes_on = frames.all(|frame| {
            let time = MediaTime(entry.position_of(frame.time));
            growing.collector.push(&model::Frame {
                time,
                ..frame.clone()
            })
        });
        growing.permit.cover(growing.collector.bytes())?;
        if !goes_on {
            break;
        }
    }
    let whole = growing
        .finish()
        .ok_or_else(|| unusable("it has no key frame"))?;
    // No operator hides a part of a VOD file.
    let excerpt =
        (!found.is_file).then(|| Excerpt::new(grant.stream().clone(), made_of, generation));
    Ok(Prepared { excerpt, ..whole })
}

/// Uses H.264 and AAC if FFmpeg cannot write the encoder's codecs. `image` is the file of an image.
async fn encode(
    job: &Job,
    input: Input<'_>,
    image: Bytes,
    format: Format,
) -> Result<Prepared, Failure> {
    match boxed(run_ffmpeg(job, input, image.clone(), format)).await {
        Err(_) if format != format.with_usual_codecs() => {
            boxed(run_ffmpeg(job, input, image, format.with_usual_codecs())).await
        }
        made => made,
    }
}

async fn run_ffmpeg(
    job: &Job,
    input: Input<'_>,
    image: Bytes,
    format: Format,
) -> Result<Prepared, Failure> {
    let size = format
        .video
        .map_or(Size(0, 0), |it| Size(it.size.0, it.size.1));
    let price = Price::of_fallback(input.size(), size)?;
    let launch = Launch {
        permit: job.child_permit("FFmpeg for the fallback".to_owned(), price)?,
        has_ceiling: true,
        is_nice: true,
        outputs: 1,
    };
    let File { demuxer, slices } = input.file(image);
    let arguments = |pipes: &[i32]| fallback_encoding::encode(input, demuxer, format, pipes[0]);
    let (mut ffmpeg, mut stdin, mut pipes) =
        Ffmpeg::start(&job.context.settings, Arc::default(), launch, arguments)?;
    let write = async move {
        for slice in slices {
            // If FFmpeg stops reading, its end says why.
            if stdin.write_all(&slice).await.is_err() {
                break;
            }
        }
        drop(stdin);
        pending::<!>().await
    };
    let silent = |_| {
        Failure::new(
            "ffmpeg",
            &format!("FFmpeg has written nothing for {} s", 3 * STALL.as_secs()),
        )
    };
    let mut growing = Growing::new(job);
    let read = async {
        while let Some(tag) = timeout(3 * STALL, pipes[0].next())
            .await
            .map_err(silent)??
        {
            let frame = flv::kind_of(tag.type_id)
                .and_then(|kind| flv::frame(kind, MediaTime(tag.time.into()), tag.payload).ok()?);
            if frame.is_some_and(|frame| !growing.collector.push(&frame)) {
                return Ok(false);
            }
            growing.permit.cover(growing.collector.bytes())?;
        }
        Ok::<_, Failure>(true)
    };
    let has_ended = tokio::select! {
        has_ended = read => has_ended?,
        refusal = ffmpeg.outgrown() => return Err(refusal),
        never = write => match never {},
    };
    if has_ended {
        timeout(3 * STALL, ffmpeg.ended(str::to_owned))
            .await
            .map_err(silent)??;
    }
    let whole = growing
        .finish()
        .filter(|it| it.clip.format().video.is_some() == format.video.is_some());
    whole.ok_or_else(|| Failure::new("ffmpeg", "FFmpeg could not decode the fallback"))
}

impl Growing {
    fn new(job: &Job) -> Self {
        Self {
            collector: Collector::default(),
            permit: job.buffer_permit(),
        }
    }

    fn finish(self) -> Option<Prepared> {
        Some(Prepared {
            clip: Arc::new(self.collector.finish()?),
            excerpt: None,
            _permit: self.permit,
        })
    }
}
