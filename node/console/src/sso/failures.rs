//! Logs and audits failed sign-ins. Anybody can cause one, and new audit records displace the oldest, so
//! their rate is limited. The log has every failure.

use parking_lot::Mutex;
use vaultaire_proto::row::audit::Attribution;
use vaultaire_runtime::outside;

use crate::problem::{PageResult, Problem};
use crate::request::{self, PageRequest};

const RECORDS_PER_HOUR_MAX: u32 = 30;
const HOUR_MS: u64 = 60 * 60 * 1000;

/// Separate, so that anonymous requests cannot hide the attempts of a disabled user.
static ANONYMOUS: Mutex<Budget> = Mutex::new(Budget { hour: 0, used: 0 });
static AUTHENTICATED: Mutex<Budget> = Mutex::new(Budget { hour: 0, used: 0 });

struct Budget {
    hour: u64,
    used: u32,
}

impl Budget {
    fn take(&mut self, now_ms: u64) -> bool {
        let hour = now_ms / HOUR_MS;
        if hour != self.hour {
            *self = Self { hour, used: 0 };
        }

        self.used = self.used.saturating_add(1);
        self.used <= RECORDS_PER_HOUR_MAX
    }
}

/// Runs one step of a sign-in. `account` is known once the provider's token is verified.
pub async fn recorded<T>(
    request: &PageRequest,
    account: Option<&str>,
    step: impl Future<Output = PageResult<T>>,
) -> PageResult<T> {
    let problem = match step.await {
        Ok(value) => return Ok(value),
        Err(problem) => problem,
    };
    record(request, account, &problem).await;
    Err(problem)
}

async fn record(request: &PageRequest, account: Option<&str>, problem: &Problem) {
    let budget = if account.is_some() { &AUTHENTICATED } else { &ANONYMOUS };
    let is_audited = budget.lock().take(request.now_ms());
    let account = outside::one_line(account.unwrap_or("unknown account"));
    let reason = outside::one_line(&problem.message);
    let caller = request::caller(request);
    tracing::warn!(address = caller.address, account, reason, is_audited, "an SSO sign-in failed");

    if is_audited {
        let action = "SignInWithAccountFailed".to_owned();
        let subject = format!("{account}: {reason}");
        request.console.admin.control.audit(Attribution { action, subject, ..caller }).await;
    }
}
