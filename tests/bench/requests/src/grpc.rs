//! The echo through unary gRPC calls, over one TLS connection with tonic's defaults.

use std::convert::Infallible;
use std::fs;
use std::future::{Ready, ready};
use std::net::SocketAddr;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::uri::PathAndQuery;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service};
use tonic::server::UnaryService;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Identity, Server, ServerTlsConfig};
use tonic::{Request, Response, Status};

use crate::measure::Echo;
use crate::raw::Raw;
use crate::secrets;

#[derive(Clone)]
struct EchoService;

impl UnaryService<Bytes> for EchoService {
    type Response = Bytes;
    type Future = Ready<Result<Response<Bytes>, Status>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        ready(Ok(Response::new(request.into_inner())))
    }
}

impl Service<http::Request<Body>> for EchoService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        Box::pin(async { Ok(tonic::server::Grpc::new(Raw).unary(Self, request).await) })
    }
}

pub(crate) async fn serve(announce: fn(SocketAddr)) -> crate::Result<()> {
    // A server that binds its own address disables Nagle's algorithm too.
    let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into())?.with_nodelay(Some(true));
    announce(incoming.local_addr()?);

    let identity = Identity::from_pem(fs::read("tls.crt")?, fs::read("tls.key")?);
    let server = Server::builder().tls_config(ServerTlsConfig::new().identity(identity))?;
    Ok(server.serve_with_incoming(EchoService, incoming).await?)
}

#[derive(Clone)]
pub(crate) struct Client(tonic::client::Grpc<Channel>);

impl Client {
    pub(crate) async fn connect(server: SocketAddr) -> crate::Result<Self> {
        let channel = secrets::connect(format!("https://{server}")).await?;
        Ok(Self(tonic::client::Grpc::new(channel)))
    }
}

impl Echo for Client {
    async fn call(&mut self, _: usize, payload: Vec<u8>) -> crate::Result<usize> {
        self.0.ready().await?;
        let path = PathAndQuery::from_static("/echo.Echo/Echo");
        Ok(self.0.unary(Request::new(Bytes::from(payload)), path, Raw).await?.into_inner().len())
    }
}
