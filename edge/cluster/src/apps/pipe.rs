//! A connection with which a script calls or plays in this cluster: RTMP inside gRPC.

use bytes::BytesMut;
use fabric::v1::PipeData;
use fabric::v1::apps_client::AppsClient;
use node::metrics::Timed;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, ReadHalf};
use tokio_stream::StreamExt as _;
use tonic::transport::Channel;
use tracing::debug;

use super::Connector;

/// Calls to an origin.
pub type Client = AppsClient<Timed<Channel>>;

/// Bytes of one message.
const READ: usize = 64 * 1024;

/// Takes in the script that an origin has announced with this number.
pub(super) async fn open(mut client: Client, connector: Connector, pipe: u64) {
    let Some(connection) = connector() else {
        return;
    };
    let (read, mut write) = tokio::io::split(connection);
    let hello = PipeData {
        pipe,
        ..PipeData::default()
    };
    let outgoing = tokio_stream::once(hello).chain(messages(read));
    let mut incoming = match client.pipe(outgoing).await {
        Ok(response) => response.into_inner(),
        Err(status) => {
            debug!(
                why = status.message(),
                "a script does not connect after all"
            );
            return;
        }
    };
    while let Ok(Some(PipeData { data, .. })) = incoming.message().await {
        if write.write_all(&data).await.is_err() {
            return;
        }
    }
    let _ = write.shutdown().await;
}

/// What the edge says to the script.
fn messages(read: ReadHalf<DuplexStream>) -> impl tokio_stream::Stream<Item = PipeData> {
    futures_util::stream::unfold(read, |mut read| async {
        let mut data = BytesMut::with_capacity(READ);
        match read.read_buf(&mut data).await {
            Ok(0) | Err(_) => None,
            Ok(_) => {
                let data = data.freeze();
                Some((PipeData { pipe: 0, data }, read))
            }
        }
    })
}
