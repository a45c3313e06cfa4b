//! The floor's responses through `node::http`, which uses hyper. The difference to the floor is the cost of a complete HTTP/2 server.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::response::Response;
use http::request::Parts;
use node::http::{Connection, Hooks};
use node::task::Boxed;
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

use super::Newest;

pub(super) async fn serve(tcp: TcpStream, tls: &TlsAcceptor, newest: Newest) -> io::Result<!> {
    let connection = Connection {
        peer: tcp.peer_addr()?,
        io: Box::new(tls.accept(tcp).await?),
        first: None,
        hooks: Arc::new(newest),
    };
    node::http::serve(connection, Router::new()).await;
    Err(io::ErrorKind::UnexpectedEof.into())
}

impl Hooks for Newest {
    fn shortcut(&self, request: &mut Parts, _: SocketAddr) -> Option<Boxed<'static, Response>> {
        let (newest, target) = (self.clone(), request.uri.path_and_query()?.clone());
        Some(Box::pin(async move {
            let file = newest.find(target.as_str().as_bytes()).await;
            Response::new(file.body.into())
        }))
    }
}
