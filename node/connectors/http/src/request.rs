//! Builds requests from templates and from links. Errors do not quote URLs or headers, which may hold secrets.

use tidelog_http::http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use url::Url;

use crate::resource::Resource;
use crate::template::{Template, Variables};

pub(crate) struct RequestTemplate {
    pub(crate) method: Method,
    pub(crate) url: Template,
    /// Each has the form `name=value`.
    pub(crate) parameters: Vec<Template>,
    pub(crate) headers: Vec<(HeaderName, Template)>,
    pub(crate) body: Template,
    pub(crate) resource: Resource,
}

#[derive(Clone)]
pub(crate) struct Request {
    pub(crate) method: Method,
    pub(crate) url: Url,
    pub(crate) headers: HeaderMap,
    pub(crate) body: String,
}

pub(crate) fn parse_url(text: &str) -> Result<Url, String> {
    let url = Url::parse(text).map_err(|error| format!("invalid URL: {error}"))?;
    if !matches!(url.scheme(), "http" | "https") {
        Err("the URL must start with http:// or https://".to_owned())
    } else if url.authority().contains('@') {
        Err("the URL must not contain credentials: use the settings for authentication".to_owned())
    } else {
        Ok(url)
    }
}

pub(crate) fn header_value(text: &str) -> Result<HeaderValue, String> {
    HeaderValue::from_str(text).map_err(|_| "the value of a header must not have control characters".to_owned())
}

impl RequestTemplate {
    pub(crate) fn uses(&self, variable: &str) -> bool {
        let headers = self.headers.iter().map(|(_, value)| value);
        let templates = [&self.url, &self.body].into_iter().chain(&self.parameters).chain(headers);
        templates.flat_map(Template::names).any(|name| name == variable)
    }

    pub(crate) fn render(&self, variables: &Variables) -> Result<Request, String> {
        let mut url = parse_url(&self.url.render(variables)?)?;
        let mut query = Vec::from_iter(url.query().map(str::to_owned));
        for template in &self.parameters {
            let parameter = template.render(variables)?;
            // Many APIs refuse an empty cursor on the first page.
            if template.names().next().is_none() || !matches!(parameter.split_once('='), Some((_, ""))) {
                query.push(parameter.replace('\n', "%0A").replace('\t', "%09"));
            }
        }
        url.set_query((!query.is_empty()).then(|| query.join("&")).as_deref());
        let (mut headers, body) = (HeaderMap::new(), self.body.render(variables)?);
        for (name, value) in &self.headers {
            headers.append(name, header_value(&value.render(variables)?)?);
        }
        for name in [header::ACCEPT].into_iter().chain((!body.is_empty()).then_some(header::CONTENT_TYPE)) {
            headers.entry(name).or_insert(HeaderValue::from_static("application/json"));
        }
        Ok(Request { method: self.method.clone(), url, headers, body })
    }
}

impl Request {
    /// Returns the scheme, host and port.
    pub(crate) fn server(&self) -> String {
        self.url.origin().ascii_serialization()
    }

    /// Returns a GET request for a link. The link must have the same origin, because requests carry credentials.
    pub(crate) fn follow(&self, link: &str) -> Result<Self, String> {
        let url = self.url.join(link).map_err(|error| format!("{} sent an invalid link: {error}", self.server()))?;
        let next = Self { method: Method::GET, url, headers: self.headers.clone(), body: String::new() };
        if (next.url.scheme(), next.url.authority()) != (self.url.scheme(), self.url.authority()) {
            return Err(format!("{} refers to another origin, {}: check the URL", self.server(), next.server()));
        }
        Ok(next)
    }
}

/// Returns the target of the `Link` header with the relation `next` (RFC 8288).
pub(crate) fn next_link(headers: &HeaderMap) -> Option<String> {
    let is_next = |(name, value): (&str, &str)| {
        name.trim().eq_ignore_ascii_case("rel")
            && value.split([' ', '"', ',']).any(|it| it.eq_ignore_ascii_case("next"))
    };
    // Servers put text other than ASCII into links and titles.
    let values: Vec<_> =
        headers.get_all(header::LINK).iter().map(|it| String::from_utf8_lossy(it.as_bytes())).collect();
    let mut links = values.iter().flat_map(|value| value.split('<')).filter_map(|link| link.split_once('>'));
    let next = links.find(|(_, parameters)| parameters.split(';').filter_map(|it| it.split_once('=')).any(is_next));
    next.map(|(target, _)| target.to_owned())
}
