//! A connector that is defined outside the crate, through the public traits.

use tidelog_core::connect::builtin::connector::{Connector, ConnectorTask};
use tidelog_core::connect::builtin::{Builtin, ConnectorIo, Next};
use tidelog_spi::connector::Descriptor;
use tidelog_spi::contract::{FromConnector, ToConnector};

const SOURCE: Descriptor = Descriptor::source("example.IdleSource", &[]);

#[derive(Clone, PartialEq, Eq, Debug)]
struct Idle(&'static str);

impl Connector for Idle {
    fn descriptor(&self) -> &'static Descriptor {
        &SOURCE
    }

    fn tasks(&self, _max: u32) -> u32 {
        1
    }

    fn start(&self) -> Box<dyn ConnectorTask> {
        Box::new(self.clone())
    }

    fn file(&self) -> Option<&str> {
        Some(self.0)
    }
}

impl ConnectorTask for Idle {
    fn step(&mut self, _: &mut dyn ConnectorIo, _: Vec<ToConnector>, _: &mut Vec<FromConnector>) -> Next {
        Next::Listen
    }
}

#[test]
fn registered_source_is_a_source_and_is_compared_by_its_configuration() {
    let source = Builtin::new(Idle("a"));
    assert_eq!((source.is_sink(), source.file()), (false, Some("a")));
    assert_eq!(source, Builtin::new(Idle("a")));
    assert_ne!(source, Builtin::new(Idle("b")));
}
