//! The saved pages of chats. Every origin keeps all pages, and the table [`Saved`] lists them.
//!
//! A page's name is a hash of its content, so a damaged file counts as missing.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use chat::ChatId;
use fabric::v1::chat_pages_client::ChatPagesClient;
use fabric::v1::chat_pages_server::{self, ChatPagesServer};
use fabric::v1::{ChatPage, ChatPagesDone};
use futures_util::future::join_all;
use settings::chat::Saved;
use sha2::{Digest as _, Sha256};
use tonic::{Code, Request, Response, Status};

use origin_raft::RaftHandle;

/// How long another origin may take to store or read a page.
const PAGE_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a caller waits for another origin to fetch all pages. That origin goes on by itself afterwards.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// The pages at this origin. Clones are the same.
#[derive(Clone)]
pub struct Service {
    raft: RaftHandle,
    root: PathBuf,
}

impl Service {
    /// The pages are kept among the files of applications, which backups copy. No application's name begins with a dot.
    pub fn new(raft: RaftHandle, app_files: &Path) -> Self {
        let root = app_files.join(".chats");
        Self { raft, root }
    }

    pub fn server(self) -> ChatPagesServer<Self> {
        ChatPagesServer::new(self)
    }

    /// Stores a page at a majority of the origins, and then lists it.
    pub async fn save(&self, chat: &ChatId, content: Bytes) -> Result<(), Status> {
        let page = ChatPage {
            chat: chat.path(),
            name: name_of(&content),
            content,
        };
        let others = self.raft.others().await;
        let needed = others.len().div_ceil(2) + 1;
        let sent = others.into_iter().map(|origin| {
            let page = page.clone();
            answer(PAGE_TIMEOUT, async move {
                ChatPagesClient::new(origin).store(page).await
            })
        });
        let (own, sent) = tokio::join!(self.write(page.clone()), join_all(sent));
        let results: Vec<_> = sent
            .into_iter()
            .map(|result| result.map(drop))
            .chain([own])
            .collect();
        let copies = results.iter().flatten().count();
        // An origin of the previous release would export the chat without its pages.
        let is_fatal = |status: &Status| copies < needed || status.code() == Code::Unimplemented;
        if let Some(status) = results.into_iter().filter_map(Result::err).find(is_fatal) {
            return Err(status);
        }
        let list = |draft: &mut settings::Draft<'_>| {
            let mut saved: Saved = draft.get(&page.chat).unwrap_or_default();
            if !saved.pages.contains(&page.name) {
                saved.pages.push(page.name.clone());
                saved.bytes += page.content.len();
                draft.put(&page.chat, Some(&saved));
            }
            Ok(())
        };
        self.raft.transact(list).await
    }

    /// The content of a listed page. A page that this origin lacks is taken from another one, and kept.
    ///
    /// `DATA_LOSS` means that no origin has the page.
    pub async fn load(&self, chat: &ChatId, name: &str) -> Result<Bytes, Status> {
        if let Ok(content) = self.read_own(chat, name).await {
            return Ok(content);
        }
        let asked = ChatPage {
            chat: chat.path(),
            name: name.to_owned(),
            content: Bytes::new(),
        };
        let channel = &chat.channel;
        let mut failure =
            Status::data_loss(format!("no origin has all of a saved chat of {channel}"));
        for origin in self.raft.others().await {
            let silent = format!(
                "{} may have a saved chat of {channel}, and does not answer",
                origin.name()
            );
            match answer(
                PAGE_TIMEOUT,
                ChatPagesClient::new(origin).read(asked.clone()),
            )
            .await
            {
                Ok(page) if name_of(&page.content) == name => {
                    let content = page.content;
                    // A full disk must not keep the chat from its reader. `fetch_missing` notices that the file is absent.
                    let _ = self
                        .write(ChatPage {
                            content: content.clone(),
                            ..asked
                        })
                        .await;
                    return Ok(content);
                }
                Err(status) if status.code() != Code::NotFound => {
                    failure = Status::unavailable(silent);
                }
                Ok(_) | Err(_) => {}
            }
        }
        Err(failure)
    }

    /// Gets the listed pages that this origin lacks. Pages that no origin has are left out.
    pub async fn fetch_missing(&self) -> Result<(), Status> {
        let (tables, root) = (self.raft.tables(), self.root.clone());
        let missing = in_thread(move || {
            let mut missing = Vec::new();
            for (path, saved) in tables.rows::<Saved>() {
                let folder = root.join(path);
                let absent = saved
                    .pages
                    .into_iter()
                    .filter(|name| !folder.join(name).exists());
                missing.extend(absent.filter_map(|name| Some((ChatId::at_path(path)?, name))));
            }
            Ok(missing)
        });
        let mut result = Ok(());
        for (chat, name) in missing.await? {
            match self.load(&chat, &name).await {
                Ok(_) => result = result.and(self.read_own(&chat, &name).await.map(drop)),
                Err(status) if status.code() == Code::DataLoss => {}
                Err(status) => result = Err(status),
            }
        }
        result
    }

    /// Has each origin that answers fetch the pages that it lacks. Afterwards, the cluster can lose an origin's disk.
    pub async fn spread(&self) -> Result<(), Status> {
        if self.raft.tables().keys::<Saved>("").next().is_none() {
            return Ok(());
        }
        let others = self.raft.others().await.into_iter();
        let asked = others.filter(|origin| !origin.is_silent()).map(|origin| {
            answer(FETCH_TIMEOUT, async move {
                ChatPagesClient::new(origin).fetch(ChatPagesDone {}).await
            })
        });
        let (own, asked) = tokio::join!(self.fetch_missing(), join_all(asked));
        // An origin that is down does not count: the others fail if they need one of its pages.
        let mut failures = asked.into_iter().filter_map(Result::err);
        match own
            .err()
            .or_else(|| failures.find(|status| status.code() != Code::Unavailable))
        {
            Some(status) => Err(Status::unavailable(format!(
                "saved chats are not copied yet: {}",
                status.message()
            ))),
            None => Ok(()),
        }
    }

    /// The chats that have a folder at this origin.
    pub async fn stored(&self) -> Result<Vec<ChatId>, Status> {
        let root = self.root.clone();
        in_thread(move || {
            let entries = |folder: &Path| fs::read_dir(folder).into_iter().flatten().flatten();
            let folders = entries(&root).flat_map(|channel| entries(&channel.path()));
            let chat = |folder: fs::DirEntry| {
                ChatId::at_path(folder.path().strip_prefix(&root).ok()?.to_str()?)
            };
            Ok(folders.filter_map(chat).collect())
        })
        .await
    }

    /// Removes a chat's files at this origin.
    pub async fn remove(&self, chat: &ChatId) -> Result<(), Status> {
        let folder = self.root.join(chat.path());
        in_thread(move || match fs::remove_dir_all(folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        })
        .await
    }

    async fn read_own(&self, chat: &ChatId, name: &str) -> Result<Bytes, Status> {
        let file = self.root.join(chat.path()).join(name);
        let content = in_thread(move || fs::read(file)).await.ok();
        let whole = content.filter(|content| name_of(content) == name);
        whole
            .map(Bytes::from)
            .ok_or_else(|| Status::not_found("an origin lacks a page of a saved chat"))
    }

    async fn write(&self, page: ChatPage) -> Result<(), Status> {
        let folder = self.root.join(chat_of(&page)?.path());
        in_thread(move || {
            node::private::create_folders(&folder)?;
            let unfinished = folder.join(format!("{:x}.part", node::random::nonzero()));
            let mut file = node::private::create(&unfinished)?;
            let written = file.write_all(&page.content).and_then(|()| file.sync_all());
            let written =
                written.and_then(|()| fs::rename(&unfinished, folder.join(name_of(&page.content))));
            written.inspect_err(|_| drop(fs::remove_file(&unfinished)))?;
            // The folders up to the data folder may be new.
            (folder.ancestors().take(5)).try_for_each(|path| fs::File::open(path)?.sync_all())
        })
        .await
    }
}

#[tonic::async_trait]
impl chat_pages_server::ChatPages for Service {
    async fn store(&self, request: Request<ChatPage>) -> Result<Response<ChatPagesDone>, Status> {
        self.write(request.into_inner()).await?;
        Ok(Response::new(ChatPagesDone {}))
    }

    async fn read(&self, request: Request<ChatPage>) -> Result<Response<ChatPage>, Status> {
        let page = request.into_inner();
        let content = self.read_own(&chat_of(&page)?, &page.name).await?;
        Ok(Response::new(ChatPage { content, ..page }))
    }

    async fn fetch(&self, _: Request<ChatPagesDone>) -> Result<Response<ChatPagesDone>, Status> {
        self.raft.barrier().await?;
        let fetched = self.fetch_missing().await;
        fetched.map_err(|status| Status::aborted(status.message()))?;
        Ok(Response::new(ChatPagesDone {}))
    }
}

fn name_of(content: &[u8]) -> String {
    hex::encode(&Sha256::digest(content)[..16])
}

/// The chat of a page. Neither of its names can lead out of the chat's folder.
fn chat_of(page: &ChatPage) -> Result<ChatId, Status> {
    let chat = ChatId::at_path(&page.chat).filter(|_| hex::decode(&page.name).is_ok());
    chat.ok_or_else(|| Status::invalid_argument("this is no name of a chat's page"))
}

async fn answer<T>(
    timeout: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Status> {
    let answered = tokio::time::timeout(timeout, call).await;
    let response =
        answered.map_err(|_| Status::deadline_exceeded("an origin does not answer in time"))?;
    response.map(Response::into_inner)
}

async fn in_thread<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Status> {
    let done = node::task::spawn_blocking(work).await;
    let done = done.map_err(io::Error::other).flatten();
    done.map_err(|error| Status::internal(format!("the folder of saved chats fails: {error}")))
}
