//! Every address of the console. Names and keys are in the query, where browsers leave `..` and `//` alone.

use axum::http::Method;
use futures::future::BoxFuture;

use crate::pages::{
    account, activity, adopted, ask, audit, backend, buckets, costs, documents, folder, groups,
    home, inventories, keys, lifecycle, links, moves, nodes, object, past, people, regions, search,
    selection, settings, storage, tiers, traffic, upload, user, why,
};
use crate::problem::Outcome;
use crate::request::PageRequest;
use crate::visit::Visit;
use crate::{company, session};

pub enum Route {
    /// It ignores cookies, so it may be called from anywhere.
    Program(for<'a> fn(&'a PageRequest) -> BoxFuture<'a, Outcome>),
    Open(for<'a> fn(&'a PageRequest) -> BoxFuture<'a, Outcome>),
    SignedIn(for<'a> fn(&'a Visit<'a>) -> BoxFuture<'a, Outcome>),
}

macro_rules! routes {
    ($($kind:ident { $($method:ident $path:literal $page:path;)* })*) => {
        pub fn find(method: &Method, path: &str) -> Option<Route> {
            match (if method == Method::HEAD { "GET" } else { method.as_str() }, path) {
                $($((stringify!($method), $path) => Some(Route::$kind(|request| Box::pin($page(request)))),)*)*
                _ => None,
            }
        }
    };
}

routes! {
    Program {
        POST "/graphql" ask::for_programs;
    }
    Open {
        GET  "/sign-in" session::show;
        POST "/sign-in" session::sign_in;
        GET  "/sign-in/company" company::leave;
        GET  "/sign-in/back" company::come_back;
    }
    SignedIn {
        POST "/sign-out" session::sign_out;
        GET  "/" home::show;
        GET  "/account" account::show;
        POST "/account/key" account::show_key;
        GET  "/search" search::show;
        GET  "/ask" ask::show;
        POST "/ask" ask::send;

        GET  "/buckets" buckets::show;
        POST "/buckets" buckets::create;
        POST "/buckets/delete" buckets::delete;
        GET  "/folder" folder::show;
        POST "/folder" folder::create;
        POST "/folder/zip" selection::zip;
        POST "/folder/delete" selection::delete;
        POST "/folder/copy" selection::copy;
        GET  "/folder/past" past::show;
        POST "/folder/past" past::bring_back;
        POST "/folder/tier" moves::send;
        POST "/folder/restore" moves::restore_folder;
        POST "/upload/form" upload::from_form;
        PUT  "/upload" upload::put;
        POST "/upload/begin" upload::begin;
        POST "/upload/complete" upload::complete;
        POST "/upload/discard" upload::discard;
        GET  "/object" object::show;
        GET  "/object/bytes" object::bytes;
        POST "/object/tags" object::guards::set_tags;
        POST "/object/hold" object::guards::hold;
        POST "/object/retain" object::guards::retain;
        POST "/object/bring-back" object::versions::bring_back;
        POST "/object/remove" object::versions::remove;
        POST "/object/restore" moves::restore_object;
        GET  "/links" links::show;
        POST "/links" links::create;
        POST "/links/withdraw" links::withdraw;

        GET  "/settings" settings::show;
        POST "/settings/versioning" settings::set_versioning;
        POST "/settings/quota" settings::set_quota;
        POST "/settings/copies" settings::set_copies;
        POST "/settings/tiering" settings::set_tiering;
        POST "/settings/archives" settings::set_archives;
        GET  "/settings/document" documents::show;
        POST "/settings/document" documents::save;
        POST "/settings/lifecycle" lifecycle::add;
        POST "/settings/lifecycle/remove" lifecycle::remove;
        POST "/settings/lifecycle/release" lifecycle::release;
        POST "/settings/inventory" inventories::add;
        POST "/settings/inventory/end" inventories::end;

        GET  "/people" people::show;
        POST "/people" people::add;
        GET  "/people/user" user::show;
        POST "/people/user/key" user::add_key;
        POST "/people/user/key/delete" user::delete_key;
        POST "/people/user/policy" user::set_policy;
        POST "/people/user/groups" user::set_groups;
        POST "/people/sessions/end" user::end_sessions;
        GET  "/people/groups" groups::show;
        POST "/people/groups" groups::save;
        POST "/people/groups/delete" groups::delete;
        POST "/people/roles" groups::save_role;
        POST "/people/roles/delete" groups::delete_role;
        GET  "/people/why" why::show;

        GET  "/storage" storage::show;
        GET  "/storage/backend" backend::show;
        POST "/storage/backend/check" backend::check;
        POST "/storage/backend/change" backend::change;
        POST "/storage/backend/lose" backend::lose;
        POST "/storage/backend/release" backend::release;
        POST "/storage/nodes/invite" nodes::invite;
        POST "/storage/nodes/role" nodes::set_role;
        POST "/storage/nodes/remove" nodes::remove;
        GET  "/storage/tiers" tiers::show;
        POST "/storage/tiers/price" tiers::set_price;
        POST "/storage/tiers/book" tiers::set_book;
        GET  "/storage/regions" regions::show;
        POST "/storage/regions/pause" regions::pause;
        POST "/storage/regions/requeue" regions::requeue;
        POST "/storage/regions/hand-over" regions::hand_over;
        GET  "/storage/adopted" adopted::show;
        POST "/storage/adopted/give-back" adopted::give_back;
        GET  "/storage/keys" keys::show;
        POST "/storage/keys" keys::create;
        POST "/storage/keys/rotate" keys::rotate;

        GET  "/costs" costs::show;
        GET  "/costs/savings" costs::savings;
        POST "/costs/plan" costs::plan;
        GET  "/activity" activity::show;
        POST "/activity/moves" activity::pause_moves;
        POST "/activity/deletions" activity::pause_deletions;
        POST "/activity/webhooks" activity::put_webhook;
        POST "/activity/webhooks/delete" activity::delete_webhook;
        GET  "/activity/audit" audit::show;
        GET  "/activity/traffic" traffic::show;
        GET  "/activity/tables" inventories::show;
        POST "/activity/tables" inventories::set_for_cluster;
    }
}
