//! `Stream.getOnMetaData`: the metadata of a recording or a VOD file.

use amf::Value;
use model::Kind;

use super::Recordings;

impl Recordings {
    /// The fields that the publisher has set at the beginning, with the duration. `None` if there is no such recording.
    pub(crate) async fn metadata(&self, name: &str) -> Option<Value> {
        let key = self.key(name)?;
        let timeline = self.public_so_far(&key).await;
        let segment = &timeline.entries().first()?.segment;
        let content = self.cluster.reader().content(&key, segment).await.ok();
        let frames = content.iter().flat_map(|it| {
            it.in_force
                .iter()
                .chain(it.frames.iter().map(|it| &it.frame))
        });
        let slot = flv::METADATA_SLOT;
        let mut found = frames.filter(|it| it.kind == Kind::Data && it.slot == slot);
        let payload = found.next().map_or(&[][..], |it| &it.payload);
        let message = recording::metadata_with_duration(payload, timeline.duration_ms())?;
        let fields = amf::amf0::read_all(&message).ok()?.pop()?;
        // An ECMA array would be an `Array` in the script.
        Some(Value::Object(fields.pairs()?.to_vec().into()))
    }
}
