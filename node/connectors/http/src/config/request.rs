//! Reads the templates of a request.

use jiff::tz::TimeZone;
use tidelog_connectors_common::settings::Reader;
use tidelog_http::http::{HeaderName, Method, header};

use crate::request::{RequestTemplate, header_value, parse_url};
use crate::resource::Resource;
use crate::template::{Syntax, Template};

const HEADERS_MAX: usize = 100;

pub(super) struct RequestKeys<'a> {
    pub(super) url: &'a str,
    pub(super) parameters: &'a str,
    pub(super) parameter_separator: &'a str,
    pub(super) headers: &'a [&'a str],
    pub(super) header_separator: &'a str,
    /// The variables that the templates may use.
    pub(super) variables: &'a [&'a str],
    pub(super) entity: Option<&'a str>,
    pub(super) zone: &'a TimeZone,
}

/// Splits a list of `name: value`. A backslash escapes the separator.
pub(super) fn headers(config: &Reader<'_>, key: &str, separator: &str) -> Vec<(HeaderName, String)> {
    let text = config.get(key).unwrap_or_default().replace(&format!("\\{separator}"), "\0");
    let header = |(index, item): (usize, &str)| {
        let (name, value) = item.split_once(':').filter(|_| index < HEADERS_MAX)?;
        let value = value.trim().replace('\0', separator);
        header_value(&value).ok()?;
        Some((name.trim().parse().ok()?, value))
    };
    let all: Option<_> = text.split(separator).filter(|item| !item.trim().is_empty()).enumerate().map(header).collect();
    let invalid = || format!("must be up to {HEADERS_MAX} of NAME: VALUE, separated by {separator:?}");
    config.ok_at(key, all.ok_or_else(invalid)).unwrap_or_default()
}

impl RequestKeys<'_> {
    /// Returns `None` after an error.
    pub(super) fn read(&self, config: &Reader<'_>) -> Option<RequestTemplate> {
        let methods =
            [("GET", &Method::GET), ("POST", &Method::POST), ("PUT", &Method::PUT), ("PATCH", &Method::PATCH)];
        let method = config.choice("http.request.method", &methods).clone();
        let body = config.get("http.request.body").unwrap_or_default();
        if method == Method::GET && !body.is_empty() && config.is_valid(&["http.request.method"]) {
            config.fail("http.request.body", "a GET request has no body: set http.request.method");
        }
        let url = self.with_entity(config.required(self.url));
        let (fixed, has_variable) = url.split_once("${").map_or((url.as_str(), false), |(start, _)| (start, true));
        if has_variable && fixed.matches(['/', '?']).count() < 3 {
            config.fail(self.url, "a variable must follow the host and a /; links need no variable");
        }
        config.ok_at(self.url, parse_url(fixed));
        let (mut templates, mut body_syntax) = (Vec::new(), Syntax::Json);
        for key in self.headers {
            for (name, value) in headers(config, key, self.header_separator) {
                if name == header::CONTENT_TYPE && value.contains("x-www-form-urlencoded") {
                    body_syntax = Syntax::Url;
                }
                // The client cannot decompress responses.
                if name != header::ACCEPT_ENCODING {
                    templates
                        .extend(self.template(config, key, &value, Syntax::Header).map(|template| (name, template)));
                }
            }
        }
        let parameter = |item: &str| {
            let trimmed = item.splitn(2, '=').map(str::trim).collect::<Vec<_>>().join("=");
            self.template(config, self.parameters, &trimmed.replace('&', "%26"), Syntax::Url)
        };
        let parameters = config.get(self.parameters).unwrap_or_default();
        let resource = Resource::new(&url, parameters, body);
        let parameters = parameters.split(self.parameter_separator);
        let parameters = parameters.filter(|item| !item.trim().is_empty()).filter_map(parameter).collect();
        let url = self.template(config, self.url, &url, Syntax::Url);
        let body = self.template(config, "http.request.body", body, body_syntax);
        Some(RequestTemplate { method, url: url?, parameters, headers: templates, body: body?, resource })
    }

    pub(super) fn with_entity(&self, text: &str) -> String {
        self.entity.map_or_else(|| text.to_owned(), |entity| text.replace("${entityName}", entity))
    }

    fn template(&self, config: &Reader<'_>, key: &str, text: &str, syntax: Syntax) -> Option<Template> {
        let template = config.ok_at(key, Template::parse(&self.with_entity(text), syntax, self.zone))?;
        if let Some(name) = template.names().find(|name| !self.variables.contains(name)) {
            config.fail(key, format!("unknown variable {name:?}: use one of {}", self.variables.join(", ")));
        }
        Some(template)
    }
}
