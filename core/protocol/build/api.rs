//! Generates the list of APIs, and the enums of request and response bodies.

use crate::schema::Api;

pub(crate) fn generate(apis: &[Api]) -> String {
    let out = &mut String::new();
    line!(out, "/// A supported Kafka API. The discriminant is its API key.");
    line!(out, "#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]");
    line!(out, "#[repr(i16)]");
    line!(out, "pub enum ApiKey {{");
    for api in apis {
        line!(out, "    /// {} ({}).", api.name, api.key);
        line!(out, "    {} = {},", api.name, api.key);
    }
    line!(out, "}}");
    line!(out, "");
    line!(out, "/// The APIs advertised in ApiVersions, in key order, with their lowest and highest versions.");
    line!(out, "pub const SUPPORTED: &[(ApiKey, i16, i16)] = &[");
    for api in apis {
        line!(out, "    (ApiKey::{}, {}, {}),", api.name, api.advertised.0, api.advertised.1);
    }
    line!(out, "];");
    line!(out, "");
    line!(out, "impl ApiKey {{");
    line!(out, "    /// Returns the API with this key, if it is supported.");
    line!(out, "    pub const fn from_code(code: i16) -> Option<Self> {{");
    line!(out, "        match code {{");
    for api in apis {
        line!(out, "            {} => Some(Self::{}),", api.key, api.name);
    }
    line!(out, "            _ => None,");
    line!(out, "        }}");
    line!(out, "    }}");
    line!(out, "");
    line!(out, "    /// The accepted versions. Produce also advertises versions below 3 (KAFKA-18659).");
    line!(out, "    pub const fn served(self) -> RangeInclusive<i16> {{");
    line!(out, "        match self {{");
    for api in apis {
        line!(out, "            Self::{} => {}..={},", api.name, api.served.0, api.served.1);
    }
    line!(out, "        }}");
    line!(out, "    }}");
    line!(out, "");
    line!(out, "    /// The first version with compact lengths and tagged fields (KIP-482).");
    line!(out, "    pub const fn flexible_from(self) -> i16 {{");
    line!(out, "        match self {{");
    for api in apis {
        line!(out, "            Self::{} => {},", api.name, api.flexible);
    }
    line!(out, "        }}");
    line!(out, "    }}");
    line!(out, "}}");
    line!(out, "");
    body(out, apis, "Request", "The body of a request.");
    line!(out, "");
    body(out, apis, "Response", "The body of a response.");
    std::mem::take(out)
}

fn body(out: &mut String, apis: &[Api], side: &str, doc: &str) {
    let unsupported = (side == "Request").then_some("ApiVersionsUnsupported");
    line!(out, "/// {doc}");
    line!(out, "#[derive(Clone, Debug, PartialEq)]");
    line!(out, "pub enum {side}Body {{");
    for api in apis {
        line!(out, "    /// {} ({}).", api.name, api.key);
        line!(out, "    {}({}{side}),", api.name, api.name);
    }
    if let Some(name) = unsupported {
        line!(out, "    /// An unsupported ApiVersions version. It gets error 35 in a version 0 response (KIP-511).");
        line!(out, "    {name},");
    }
    line!(out, "}}");
    line!(out, "");
    line!(out, "impl {side}Body {{");
    line!(out, "    /// Returns the API of this message.");
    line!(out, "    pub const fn api_key(&self) -> ApiKey {{");
    line!(out, "        match self {{");
    for api in apis {
        line!(out, "            Self::{0}(_) => ApiKey::{0},", api.name);
    }
    if let Some(name) = unsupported {
        line!(out, "            Self::{name} => ApiKey::ApiVersions,");
    }
    line!(out, "        }}");
    line!(out, "    }}");
    line!(out, "");
    line!(out, "    pub(crate) fn write(&self, w: &mut Writer) {{");
    line!(out, "        match self {{");
    for Api { name, .. } in apis {
        line!(out, "            Self::{name}(body) => w.put(body),");
    }
    if let Some(name) = unsupported {
        line!(out, "            Self::{name} => {{}}");
    }
    line!(out, "        }}");
    line!(out, "    }}");
    line!(out, "");
    line!(out, "    pub(crate) fn read(api_key: ApiKey, r: &mut Reader) -> Result<Self, Flaw> {{");
    line!(out, "        match api_key {{");
    for Api { name, .. } in apis {
        line!(out, "            ApiKey::{name} => r.get().map(Self::{name}),");
    }
    line!(out, "        }}");
    line!(out, "    }}");
    line!(out, "}}");
    for Api { name, .. } in apis {
        line!(out, "");
        line!(out, "impl From<{name}{side}> for {side}Body {{");
        line!(out, "    fn from(body: {name}{side}) -> Self {{");
        line!(out, "        Self::{name}(body)");
        line!(out, "    }}");
        line!(out, "}}");
    }
}
