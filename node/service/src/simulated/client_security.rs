//! Opens the connections of a client on a simulated machine, which uses neither TLS nor SASL.

use tidelog_client::Input;
use tokio::sync::Notify;

use super::connection::Connection;

#[derive(Clone, Default)]
pub struct Security {}

impl Security {
    pub(super) async fn run(&self, connection: &mut Connection, _renew: &Notify) -> Option<String> {
        let (stream, conn) = (connection.dial().await.ok()?, connection.conn);
        let _ = connection.relay(Input::Connected { conn }, stream.into_split(), |_| true).await;
        None
    }
}
