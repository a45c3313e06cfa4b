//! The sample descriptions of a track. Files that were joined without encoding have several, with other parameter sets,
//! sizes or codecs. Players get each change as an encoder would send it: as a configuration before the next frame.

use amf::Value;
use bytes::Bytes;
use model::{Frame, Kind, MediaTime};

use super::codec::Codec;
use crate::metadata;
use crate::vod::{DELTA, Form, Unplayable};

pub(super) const TOO_MANY: Unplayable =
    Unplayable::Unsupported("the file has too many sample descriptions");

/// The descriptions of a track.
#[derive(Debug)]
pub(super) struct Descriptions {
    /// A description, or the name of a codec that players do not know.
    all: Vec<Result<Codec, String>>,
    /// The forms of those that frames have used.
    used: Vec<Option<Used>>,
    current: usize,
}

#[derive(Clone, Debug)]
struct Used {
    form: u8,
    configs: Vec<(u8, Frame)>,
}

impl Descriptions {
    /// Begins with the description of this number, and returns its configurations.
    pub(super) fn begin(
        all: Vec<Result<Codec, String>>,
        number: u32,
        forms: &mut Vec<Form>,
    ) -> Result<(Self, Vec<Frame>), Unplayable> {
        let mut descriptions = Self {
            used: vec![None; all.len()],
            all,
            current: 0,
        };
        descriptions.current = descriptions.index(number);
        let configs = descriptions.used(forms)?.configs.iter();
        let configs = configs.map(|(_, frame)| frame.clone()).collect();
        Ok((descriptions, configs))
    }

    /// The form of a frame with the description of this number, and the configurations that must come before it, each with
    /// its own form.
    pub(super) fn select(
        &mut self,
        number: u32,
        forms: &mut Vec<Form>,
    ) -> Result<(u8, Vec<(u8, Frame)>), Unplayable> {
        let index = self.index(number);
        if index == self.current {
            return Ok((self.used(forms)?.form, Vec::new()));
        }
        let before = self.used(forms)?.configs.clone();
        self.current = index;
        let Used { form, mut configs } = self.used(forms)?.clone();
        configs.retain(|(_, new)| before.iter().all(|(_, old)| old != new));
        Ok((form, configs))
    }

    /// Like FFmpeg, this ignores a number that no description has.
    fn index(&self, number: u32) -> usize {
        let index = (number as usize).checked_sub(1);
        index
            .filter(|it| *it < self.all.len())
            .unwrap_or(self.current)
    }

    fn used(&mut self, forms: &mut Vec<Form>) -> Result<&Used, Unplayable> {
        let codec = self.all.get(self.current).ok_or(Unplayable::Damaged)?;
        let codec = codec
            .as_ref()
            .map_err(|name| super::unknown(vec![name.clone()]))?;
        match &mut self.used[self.current] {
            Some(used) => Ok(used),
            unused => {
                let form = add(forms, codec.form.clone())?;
                // A configuration is not in the file as a message: it is the head of a frame without bytes.
                let with_form = |frame: Frame| {
                    let form = Form {
                        kind: frame.kind,
                        heads: [frame.payload.to_vec(), Vec::new()],
                        has_composition: false,
                    };
                    Ok((add(forms, form)?, frame))
                };
                let configs = configs(codec).map(with_form).collect::<Result<_, _>>()?;
                Ok(unused.insert(Used { form, configs }))
            }
        }
    }
}

/// The index of a form, which is added unless it is known.
fn add(forms: &mut Vec<Form>, form: Form) -> Result<u8, Unplayable> {
    let is_same = |it: &Form| (it.kind, &it.heads) == (form.kind, &form.heads);
    let index = forms.iter().position(is_same).unwrap_or_else(|| {
        forms.push(form);
        forms.len() - 1
    });
    let index = u8::try_from(index).ok().filter(|index| *index < DELTA);
    index.ok_or(TOO_MANY)
}

/// The configuration of the codec, and for video `onMetaData`.
fn configs(codec: &Codec) -> impl Iterator<Item = Frame> {
    let frame = |kind: Kind, payload: Bytes| ::flv::frame(kind, MediaTime(0), payload).ok()?;
    let metadata = codec.size.and_then(|(width, height)| {
        let size = [("width", width), ("height", height)];
        let size = size.map(|(name, pixels)| (name, Value::Number(pixels.into())));
        let fields = Value::ecma_array(size.into_iter().chain(codec.presentation.fields()));
        let payload = amf::amf0::write_all(&["onMetaData".into(), fields]);
        payload.ok().map(metadata::frame)
    });
    let config = codec
        .config
        .clone()
        .and_then(|it| frame(codec.form.kind, it));
    // The configuration is first: it begins a new segment, which the metadata is about.
    config.into_iter().chain(metadata)
}
