//! `tidelog cert`: a small certificate authority for trials and tests.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::Args;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, DnValue, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose,
};
use rustls::pki_types::{CertificateDer, ServerName};
use tidelog_service::warn;

use super::error::CommandError;
use super::output;
use tidelog_service::durability::sync_all;
use tidelog_service::host::random;
use tidelog_service::tls::{self, certificate};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const AUTHORITY_DAYS: u32 = 3650;
/// Certificates are valid from this long ago, for machines whose clocks are behind.
const BACKDATE: Duration = Duration::from_secs(60 * 60);
/// The limit of RFC 5280 for a common name.
const NAME_BYTES_MAX: usize = 64;
pub(super) const DEFAULT_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
const PRIVATE: u32 = 0o600;
const PUBLIC: u32 = 0o644;

/// Arguments of `tidelog cert`.
#[derive(Clone, Debug, Args)]
pub(crate) struct CertArgs {
    /// Create NAME.crt, NAME.key and NAME.pem (both in one file) with the subject CN=NAME, for servers and clients
    #[arg(value_name = "NAME", required = true, value_parser = parse_name)]
    pub(crate) names: Vec<String>,
    /// Write to this directory, and sign with its ca.crt and ca.key, which are created if they are missing
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// Make the certificates valid for this host name or IP address; can be repeated [default: the hosts of the
    /// certificate that is renewed, else localhost, 127.0.0.1 and ::1]
    #[arg(long = "host", value_name = "HOST", value_parser = parse_host)]
    pub(crate) hosts: Vec<String>,
    /// Make the certificates valid for this many days
    #[arg(long, value_name = "DAYS", default_value_t = 365)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(AUTHORITY_DAYS)))]
    pub(crate) days: u32,
    /// Replace the existing files of each NAME, to renew a certificate with the same subject
    #[arg(long)]
    pub(crate) force: bool,
}

fn parse_name(name: &str) -> Result<String, String> {
    if name.eq_ignore_ascii_case("ca") {
        return Err("this name is reserved for the certificate authority".to_owned());
    }
    let is_plain =
        name.starts_with(char::is_alphanumeric) && name.chars().all(|it| it.is_alphanumeric() || "._-@".contains(it));
    if !is_plain || name.len() > NAME_BYTES_MAX {
        return Err(format!(
            "use at most {NAME_BYTES_MAX} letters, digits and `._-@`, starting with a letter or digit"
        ));
    }
    Ok(name.to_owned())
}

fn parse_host(host: &str) -> Result<String, &'static str> {
    let name = ServerName::try_from(host.strip_prefix("*.").unwrap_or(host));
    name.map(|_| host.to_owned()).map_err(|_| "expected one host name or IP address, without a port")
}

pub(super) fn run(args: &CertArgs) -> Result<(), CommandError> {
    create(args, &mut output::stdout())
}

/// Writes the files, and lists the stores in `out`.
pub(super) fn create(args: &CertArgs, out: &mut dyn Write) -> Result<(), CommandError> {
    let files = |name: &String| ["key", "crt", "pem"].map(|extension| args.dir.join(format!("{name}.{extension}")));
    if let Some(file) = args.names.iter().flat_map(files).find(|file| !args.force && file.exists()) {
        return Err(format!("{} already exists: pass --force to replace it", file.display()).into());
    }
    fs::create_dir_all(&args.dir).map_err(|error| cannot_write(&args.dir, &error))?;
    let authority = authority(&args.dir)?;
    // No file changes unless all certificates can be issued.
    let issued = args.names.iter().map(|name| {
        let [_, certificate_file, store] = files(name);
        // The store comes first, because it is the file that a broker usually reads.
        let read = |file: &PathBuf| tls::read_certificate_file(file).ok()?.into_iter().next();
        issue(name, args, [store, certificate_file].iter().find_map(read).as_ref(), &authority)
    });
    let issued = issued.collect::<Result<Vec<_>, _>>()?;
    writeln!(out, "Trust store: {}", args.dir.join("ca.crt").display())?;
    for (name, Issued { key, certificate, subject }) in args.names.iter().zip(issued) {
        let [key_file, certificate_file, store] = files(name);
        write(&key_file, &key, PRIVATE)?;
        write(&certificate_file, &certificate, PUBLIC)?;
        write(&store, &(key + &certificate), PRIVATE)?;
        writeln!(out, "Key store of User:{}: {}", tidelog_text::escape(&subject), store.display())?;
    }
    Ok(out.flush()?)
}

struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: CertificateDer<'static>,
}

/// A new key and its certificate as PEM text.
struct Issued {
    key: String,
    certificate: String,
    subject: String,
}

/// Reads the directory's certificate authority, after creating it if necessary.
fn authority(directory: &Path) -> Result<Authority, CommandError> {
    let (key_file, certificate_file) = (directory.join("ca.key"), directory.join("ca.crt"));
    if !key_file.exists() && !certificate_file.exists() {
        // Authorities need distinct names to share a trust store.
        let name = format!("tidelog CA {:08x}", u32::from_ne_bytes(random()));
        let mut params = params(&name, &[], AUTHORITY_DAYS).map_err(cannot_create)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate().map_err(cannot_create)?;
        write(&key_file, &key.serialize_pem(), PRIVATE)?;
        write(&certificate_file, &params.self_signed(&key).map_err(cannot_create)?.pem(), PUBLIC)?;
    }
    let (key, certificate) = tls::read_key_pair(&key_file, &certificate_file)?;
    let issuer = KeyPair::try_from(&key).and_then(|key| Issuer::from_ca_cert_der(&certificate, key));
    Ok(Authority { issuer: issuer.map_err(cannot_create)?, certificate })
}

/// Issues a certificate. It has the subject of the one that it replaces, on which ACLs depend, and by default its hosts.
fn issue(
    name: &str,
    args: &CertArgs,
    previous: Option<&CertificateDer<'_>>,
    authority: &Authority,
) -> Result<Issued, String> {
    let mut hosts = args.hosts.clone();
    if hosts.is_empty() {
        hosts = previous.map_or_else(|| DEFAULT_HOSTS.map(str::to_owned).into(), |it| certificate::hosts(it));
    }
    let mut params = params(name, &hosts, args.days).map_err(cannot_create)?;
    if let Some(previous) = previous {
        params.distinguished_name = subject_of(previous);
    }
    params.is_ca = IsCa::ExplicitNoCa;
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let key = KeyPair::generate().map_err(cannot_create)?;
    let signed = params.signed_by(&key, &authority.issuer).map_err(cannot_create)?;
    let subject = certificate::subject(signed.der())?;
    if let Some(previous) = previous {
        check_renewal(name, previous, signed.der(), authority)?;
    }
    let end = certificate::expiry(&authority.certificate);
    if let Some(end) = end.filter(|end| Some(*end) < certificate::expiry(signed.der())) {
        let end = certificate::date(end.cast_signed());
        warn!("ca.crt expires at {end}, before the certificate of {name}: change the authority before then");
    }
    Ok(Issued { key: key.serialize_pem(), certificate: signed.pem(), subject })
}

/// Fails if the principal would change. Warns of the changes that the user has asked for, and that lock clients out.
fn check_renewal(name: &str, previous: &[u8], new: &[u8], authority: &Authority) -> Result<(), String> {
    let subject = certificate::subject(previous)?;
    if subject != certificate::subject(new)? {
        return Err(format!(
            "cannot renew {name} with its subject {subject:?}: renew it with the tool that issued it, or delete its \
             files to start again with the subject CN={name}"
        ));
    }
    let hosts = certificate::hosts(new);
    let mut lost = certificate::hosts(previous);
    lost.retain(|host| !hosts.iter().any(|name| certificate::covers(name, host)));
    if !lost.is_empty() {
        warn!(
            "{name} is no longer valid for {}, so a running broker keeps the previous certificate: restart it, or \
             renew again with a --host for each name",
            lost.join(", ")
        );
    }
    if !certificate::names_as_issuer(previous, &authority.certificate) {
        warn!("{name} had another issuer: add ca.crt to the trust stores of all brokers and clients");
    }
    Ok(())
}

fn subject_of(certificate: &[u8]) -> DistinguishedName {
    const PRINTABLE_STRING: u32 = 19;
    const IA5_STRING: u32 = 22;
    let mut subject = DistinguishedName::new();
    for (kind, tag, text) in certificate::subject_attributes(certificate) {
        let value = match tag {
            PRINTABLE_STRING => text.as_str().try_into().ok().map(DnValue::PrintableString),
            IA5_STRING => text.as_str().try_into().ok().map(DnValue::Ia5String),
            _ => None,
        };
        subject.push(DnType::from_oid(&kind), value.unwrap_or(DnValue::Utf8String(text)));
    }
    subject
}

fn params(name: &str, hosts: &[String], days: u32) -> Result<CertificateParams, rcgen::Error> {
    let (mut params, now) = (CertificateParams::new(hosts)?, SystemTime::now());
    params.distinguished_name.push(DnType::CommonName, name);
    (params.not_before, params.not_after) = ((now - BACKDATE).into(), (now + days * DAY).into());
    Ok(params)
}

/// Replaces a file atomically, so that a running broker never reads half of it.
fn write(file: &Path, text: &str, mode: u32) -> Result<(), String> {
    let temporary = file.with_extension(format!("{:08x}.tmp", u32::from_ne_bytes(random())));
    let created = OpenOptions::new().write(true).create_new(true).mode(mode).open(&temporary);
    let written = created.and_then(|mut open| open.write_all(text.as_bytes()).and_then(|()| sync_all(&open)));
    written.and_then(|()| fs::rename(&temporary, file)).map_err(|error| {
        // The file may not have been created.
        let _ = fs::remove_file(&temporary);
        cannot_write(file, &error)
    })
}

fn cannot_write(path: &Path, error: &std::io::Error) -> String {
    format!("could not write {} ({error}): fix the cause, or choose another --dir", path.display())
}

fn cannot_create(error: rcgen::Error) -> String {
    format!("could not create a certificate ({error}): choose an empty --dir")
}
