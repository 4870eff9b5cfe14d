//! A connection to a PostgreSQL database for analytics. It keeps no session state, so it works through a pooler
//! such as PgBouncer. After an error the connection must be dropped, which ends its transaction.

use std::time::Duration;

use reqwest::Url;
use serde_json::Value;
use tokio_postgres::config::SslMode;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Config};
use tokio_postgres_rustls::MakeRustlsConnect;
use tokio_util::task::AbortOnDropHandle;
use vaultaire_cluster::error::Error;
use vaultaire_proto::row::events::Webhook;
use vaultaire_runtime::outside;
use vaultaire_storage::failure::tls_advice;
use vaultaire_storage::outbound::endpoint::{Endpoint, is_loopback};
use vaultaire_storage::outbound::tls::{self, NameCheck};

use crate::inventory::context::AnalyticsContext;

const CONNECT_MAX: Duration = Duration::from_secs(10);

/// A statement writes a few thousand rows. Only the nightly sums read all rows.
const STATEMENT_MAX: Duration = Duration::from_secs(60);
pub const SUMS_MAX: Duration = Duration::from_secs(3600);

/// A node that hangs loses its lock. Events leave the outbox after a commit, so the commit must be durable.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL idle_in_transaction_session_timeout = '30s'; \
    SET LOCAL lock_timeout = '45s'; SET LOCAL jit = off; \
    SELECT set_config('synchronous_commit', 'local', true) WHERE current_setting('synchronous_commit') = 'off'";

const URL_BYTES_MAX: usize = 2048;

pub struct Connection {
    client: Client,
    cluster: String,
    _socket: AbortOnDropHandle<Result<(), tokio_postgres::Error>>,
}

impl Connection {
    pub async fn open(ctx: &AnalyticsContext, row: &Webhook) -> Result<Self, Error> {
        let password = ctx
            .cipher
            .decrypt_webhook_token(&row.name, &row.encrypted_token)
            .ok_or_else(|| Error::Undecryptable {
                subject: format!("the password of database {}", row.name),
                path: ctx.cipher.path().to_owned(),
            })?;
        let authority = row.database.as_ref().map_or("", |database| &database.authority);
        let endpoint = Endpoint::new(authority, &row.endpoint);
        let (mut config, names) = config(&row.url, &endpoint)?;
        let tls = tls::client_config(&endpoint, names)
            .map_err(|error| Error::Usage(error.to_string()))?;
        let (client, socket) = within(
            CONNECT_MAX,
            config.password(password.expose()).connect(MakeRustlsConnect::new(tls)),
        )
        .await?;
        let cluster = ctx.proposer.catalog().cluster().cluster.to_string();
        Ok(Self { client, cluster, _socket: AbortOnDropHandle::new(tokio::spawn(socket)) })
    }

    pub fn is_closed(&self) -> bool {
        self.client.is_closed()
    }

    /// Creates the missing tables and checks the existing ones. On failure, it changes nothing.
    pub async fn make_tables(&self) -> Result<(), Error> {
        self.run(BEGIN).await?;
        self.run(include_str!("tables.sql")).await?;
        self.ask(
            "INSERT INTO vaultaire.source SELECT $1 WHERE NOT EXISTS (TABLE vaultaire.source)",
            &[&self.cluster],
        )
        .await?;
        self.lock().await?;
        self.commit().await
    }

    /// Begins a transaction, once no other node has one.
    pub async fn begin(&self) -> Result<(), Error> {
        self.run(BEGIN).await?;
        self.lock().await
    }

    pub async fn commit(&self) -> Result<(), Error> {
        self.run("COMMIT").await
    }

    /// Adds the rows that the table does not have. Each is an object with all of `columns`.
    pub async fn insert(
        &self,
        (table, columns): (&str, &str),
        rows: Vec<Value>,
    ) -> Result<(), Error> {
        let statement = format!(
            "INSERT INTO vaultaire.{table} ({columns}) SELECT {columns} FROM {} ON CONFLICT DO NOTHING",
            rows_of(table)
        );
        self.ask(&statement, &[&Value::from(rows).to_string()]).await.map(drop)
    }

    /// Returns the first column, which must be text, as all parameters are.
    pub async fn ask(&self, statement: &str, texts: &[&str]) -> Result<Vec<String>, Error> {
        self.ask_within(STATEMENT_MAX, statement, texts).await
    }

    pub async fn ask_within(
        &self,
        wait: Duration,
        statement: &str,
        texts: &[&str],
    ) -> Result<Vec<String>, Error> {
        let parameters =
            Vec::from_iter(texts.iter().map(|text| (text as &(dyn ToSql + Sync), Type::TEXT)));
        let rows = within(wait, self.client.query_typed(statement, &parameters)).await?;
        rows.iter().map(|row| row.try_get(0).map_err(told)).collect()
    }

    async fn run(&self, statements: &str) -> Result<(), Error> {
        within(STATEMENT_MAX, self.client.batch_execute(statements)).await
    }

    /// Takes the database's lock. Two clusters must not share a database, since they would remove each other's rows.
    async fn lock(&self) -> Result<(), Error> {
        match self.ask("SELECT cluster FROM vaultaire.source FOR UPDATE", &[]).await?
            == [self.cluster.as_str()]
        {
            true => Ok(()),
            false => Err(Error::Unmet(
                "the tables belong to another cluster: use a separate database for each cluster, \
                 or empty vaultaire.source and configure this database again"
                    .to_owned(),
            )),
        }
    }
}

/// The first parameter, a JSON array, as rows of a table.
pub fn rows_of(table: &str) -> String {
    format!("json_populate_recordset(NULL::vaultaire.{table}, $1::json)")
}

/// PostgreSQL's `text` cannot hold the NUL character.
pub fn storable(text: &str) -> String {
    text.replace('\0', "\u{fffd}")
}

/// TLS is on unless the address says otherwise or is of this machine, and it always checks the certificate.
fn config(text: &str, endpoint: &Endpoint) -> Result<(Config, NameCheck), Error> {
    // The address is not repeated, since it may hold a password.
    let wrong = |why: &str| {
        Error::Usage(format!(
            "the address {why}; write one such as postgres://vaultaire@db.example.com/storage"
        ))
    };
    let is_fit = |url: &Url| {
        ["postgres", "postgresql"].contains(&url.scheme())
            && url.has_host()
            && text.len() <= URL_BYTES_MAX
    };
    let mut url =
        Url::parse(text).ok().filter(is_fit).ok_or_else(|| wrong("is not a PostgreSQL URL"))?;
    let (modes, others): (Vec<_>, Vec<_>) =
        url.query().unwrap_or_default().split('&').partition(|pair| pair.starts_with("sslmode="));
    let asked = modes.last().and_then(|pair| pair.strip_prefix("sslmode="));
    let names = if asked == Some("verify-ca") { NameCheck::Skipped } else { NameCheck::Required };
    let is_local = url.host_str().is_some_and(is_loopback);
    let mode = match asked {
        None if is_local && *endpoint == Endpoint::default() => SslMode::Disable,
        Some("disable") if !endpoint.options.pinned_certificates.is_empty() => {
            return Err(wrong("turns TLS off, so a pinned certificate would have no effect"));
        }
        Some("disable") => SslMode::Disable,
        None | Some("require" | "verify-ca" | "verify-full") => SslMode::Require,
        Some(_) => return Err(wrong("supports only sslmode=verify-full, verify-ca or disable")),
    };
    url.set_query(Some(&others.join("&")));
    let mut config: Config = url
        .as_str()
        .parse()
        .map_err(|error| wrong(&format!("is not understood ({})", outside::with_causes(&error))))?;
    if config.get_password().is_some() {
        return Err(wrong(
            "contains a password, which would be visible in listings: use --password-file",
        ));
    }
    if config.get_user().is_none() {
        return Err(wrong("names no user"));
    }
    config.ssl_mode(mode).application_name("vaultaire").keepalives_idle(STATEMENT_MAX);
    Ok((config, names))
}

async fn within<T>(
    wait: Duration,
    work: impl Future<Output = Result<T, tokio_postgres::Error>>,
) -> Result<T, Error> {
    let late = |_| Error::Unmet(format!("PostgreSQL did not answer within {} s", wait.as_secs()));
    tokio::time::timeout(wait, work).await.map_err(late)?.map_err(told)
}

/// Converts an error into a message with the cause and the next step.
fn told(error: tokio_postgres::Error) -> Error {
    if let Some(advice) = tls_advice(&error) {
        return Error::Unmet(format!("PostgreSQL: {advice}"));
    }

    let why = error
        .as_db_error()
        .map_or_else(|| outside::with_causes(&error), |said| said.message().to_owned());
    let next = match error.code() {
        Some(&SqlState::INVALID_PASSWORD) => {
            "; set the correct password with `vaultaire analytics postgres set` and --password-file"
        }
        Some(&SqlState::INVALID_CATALOG_NAME) => "; create it with CREATE DATABASE",
        Some(&SqlState::INSUFFICIENT_PRIVILEGE) => {
            "; the user must own the schema vaultaire and its tables, or have CREATE on the database"
        }
        Some(&SqlState::READ_ONLY_SQL_TRANSACTION) => "; name the primary, not a standby",
        Some(&SqlState::UNDEFINED_TABLE) => {
            "; `vaultaire analytics postgres load` recreates the tables"
        }
        None if why.contains("not support TLS") => {
            "; turn that on, or add ?sslmode=disable to the address"
        }
        _ => "",
    };
    Error::Unmet(format!("PostgreSQL: {why}{next}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_machine_is_reached_without_tls_unless_the_address_says_so() {
        for (rest, mode) in [
            ("db.example.com/a", SslMode::Require),
            ("db.example.com/a?sslmode=disable", SslMode::Disable),
            ("[::1]:5433/a", SslMode::Disable),
            ("localhost/a?sslmode=verify-full&channel_binding=require", SslMode::Require),
        ] {
            assert_eq!(
                config(&format!("postgres://me@{rest}"), &Endpoint::default())
                    .unwrap()
                    .0
                    .get_ssl_mode(),
                mode,
                "{rest}"
            );
        }
        for wrong in [
            "postgres://me:hunter2@db/a",
            "postgres://me@db/a?password=hunter2",
            "host=db password=hunter2",
            "postgres://db/a",
        ] {
            assert!(
                !config(wrong, &Endpoint::default()).unwrap_err().to_string().contains("hunter2"),
                "{wrong}"
            );
        }
    }
}
