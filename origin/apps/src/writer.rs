//! Writes shared objects, and waits for the log.

use model::object::{ObjectAsk, ObjectEvent};
use model::{ObjectKey, ObjectKind, Policy, SlotOp, Version};
use tokio::sync::mpsc;
use tonic::Status;

use super::objects::{Member, News, Objects};

/// How long the log may take for one step.
pub(super) const LOG_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

/// One step follows the other.
pub(super) struct Writer {
    member: Member,
    news: mpsc::UnboundedReceiver<News>,
}

impl Writer {
    pub(super) fn new(objects: &Objects) -> Self {
        let (sink, news) = mpsc::unbounded_channel();
        let member = objects.join(move |event| {
            let _ = sink.send(event);
        });
        Self { member, news }
    }

    /// Changes an object, whatever others do with it.
    pub(super) async fn write(&mut self, key: &ObjectKey, ops: Vec<SlotOp>) -> Result<(), Status> {
        self.write_as(key, ObjectKind::Persistent, ops).await
    }

    /// The same for an object of either kind.
    pub(super) async fn write_as(
        &mut self,
        key: &ObjectKey,
        kind: ObjectKind,
        ops: Vec<SlotOp>,
    ) -> Result<(), Status> {
        let how = (Version(u32::MAX), Policy::LastWriterWins);
        for ask in [ObjectAsk::Use, ObjectAsk::Write(ops)] {
            self.member.ask(key.clone(), kind, how, vec![ask]);
            self.answered().await?;
        }
        Ok(())
    }

    async fn answered(&mut self) -> Result<(), Status> {
        loop {
            let next = tokio::time::timeout(LOG_TIMEOUT, self.news.recv()).await;
            let Ok(Some(news)) = next else {
                return Err(Status::unavailable("the log does not answer"));
            };
            let News::Update {
                update, is_answer, ..
            } = news
            else {
                continue;
            };
            for event in &update.events {
                if let ObjectEvent::Status(status) = event {
                    return Err(Status::unavailable(refused(*status)));
                }
            }
            if is_answer {
                return Ok(());
            }
        }
    }
}

/// Why the log has not taken a request.
pub(super) fn refused(status: model::object::ObjectStatus) -> &'static str {
    use model::object::ObjectStatus;
    match status {
        ObjectStatus::Unavailable | ObjectStatus::Undecided => {
            "no majority of the origins can be reached"
        }
        ObjectStatus::BadPersistence
        | ObjectStatus::NoReadAccess
        | ObjectStatus::NoWriteAccess
        | ObjectStatus::CreationFailed => "the log has no room for it",
    }
}
