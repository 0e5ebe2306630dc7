//! Finds the endpoint of a request, and refuses parameters that it would ignore.

use std::borrow::Cow;

use bytes::Bytes;
use hyper::{Method, Uri};

use crate::api::query::{Query, segment};
use crate::api::{ApiError, ErrorKind};
use Endpoint::*;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Endpoint {
    GetKey,
    PutKey,
    DeleteKey,
    ListKeys,
    ReadKeys,
    WriteKeys,
    GetItem,
    PostItem,
    PutItem,
    DeleteItem,
    Range,
    Batch,
    ReadingCall,
    WritingCall,
    Functions,
    PostFunction,
    GetFunction,
    DeleteFunction,
    GetIndex,
    PutIndex,
    DeleteIndex,
    Search,
    ClusterStatistics,
    AdminStatistics,
    Watch,
    Health,
    Description,
}

/// The parameters of every endpoint that touches data, so that a client can add them to all its requests.
const COMMON: &str = "db read write";

impl Endpoint {
    /// Returns the names of the query parameters.
    pub fn parameters(self) -> impl Iterator<Item = &'static str> {
        let names = match self {
            GetKey | ReadKeys => ["expiry", COMMON],
            ListKeys => ["prefix count cursor", COMMON],
            GetItem | Batch | WriteKeys | Search => ["", COMMON],
            PutKey => ["ttl context", COMMON],
            DeleteKey => ["context", COMMON],
            PostItem | PutItem => ["ttl if_version", COMMON],
            DeleteItem => ["if_version", COMMON],
            Range => ["prefix from to reverse limit cursor", COMMON],
            ReadingCall => ["fn arg prefix from to reverse limit", COMMON],
            WritingCall => ["fn prefix from to reverse limit", COMMON],
            Watch => ["key prefix cursor db _token", ""],
            GetIndex | PutIndex | DeleteIndex | ClusterStatistics | AdminStatistics => ["db", ""],
            Functions | PostFunction | GetFunction | DeleteFunction | Health | Description => {
                ["", ""]
            }
        };
        names.into_iter().flat_map(str::split_ascii_whitespace)
    }

    /// `keys` are the parameters that stand for the variable parts of a path.
    fn check(self, query: Query<'_>, keys: &[&'static str]) -> Result<(), ApiError> {
        let parameters = || keys.iter().copied().chain(self.parameters());
        let mut seen = 0_u32;
        for (name, _) in query.pairs() {
            let name = String::from_utf8_lossy(&name);
            let Some(index) = parameters().position(|it| it == name) else {
                let known = Vec::from_iter(parameters()).join(", ");
                let known = if known.is_empty() { "none" } else { &known };
                let message =
                    format!("Unknown parameter '{name:.64}'. This request takes {known}.");
                return Err(ApiError::invalid(message));
            };
            if seen & (1 << index) != 0 && name != "arg" {
                let message = format!("The parameter '{name}' is given twice.");
                return Err(ApiError::invalid(message));
            }
            seen |= 1 << index;
        }
        Ok(())
    }
}

/// An endpoint, with the decoded names from its path or its query. Those that it lacks are empty.
pub struct Route {
    pub endpoint: Endpoint,
    /// The key, the partition key or the name of the function or index.
    pub name: Bytes,
    pub range_key: Bytes,
}

/// The methods of a path as the `Allow` header lists them, and their endpoints in the same order.
type Methods = (&'static str, &'static [Endpoint]);

const KEY: Methods = (
    "GET, PUT, DELETE, HEAD",
    &[GetKey, PutKey, DeleteKey, GetKey],
);
const ITEM: Methods = (
    "GET, PUT, DELETE, HEAD",
    &[GetItem, PutItem, DeleteItem, GetItem],
);
const PARTITION: Methods = (
    "GET, PUT, DELETE, POST, HEAD",
    &[Range, PutItem, DeleteItem, WritingCall, Range],
);
const FUNCTION: Methods = (
    "GET, DELETE, HEAD",
    &[GetFunction, DeleteFunction, GetFunction],
);
const INDEX: Methods = (
    "GET, PUT, DELETE, HEAD",
    &[GetIndex, PutIndex, DeleteIndex, GetIndex],
);
const RANGE: Methods = ("GET, POST, HEAD", &[Range, WritingCall, Range]);

/// Returns whether a path belongs to this API. No command has one of these names.
pub fn serves(path: &str) -> bool {
    matches!(
        path.split('/').nth(1),
        Some("api" | "items" | "batch" | "functions" | "indexes" | "openapi.json")
    )
}

impl Route {
    pub fn of(method: &Method, uri: &Uri) -> Result<Self, ApiError> {
        let query = Query::of(uri);
        let Some(((allowed, endpoints), names)) = resolve(uri.path()) else {
            let message = "There is no such route. /openapi.json lists them.";
            return Err(ApiError::new(ErrorKind::NotFound, message));
        };
        let mut methods = allowed.split(',').zip(endpoints);
        let Some((_, &endpoint)) = methods.find(|(it, _)| it.trim_ascii() == method.as_str())
        else {
            let message = format!("This route allows {allowed}.");
            return Err(ApiError::new(ErrorKind::Method(allowed), message));
        };
        let endpoint = match endpoint {
            Endpoint::Range if query.get("fn").is_some() => Endpoint::ReadingCall,
            other => other,
        };
        let owned = |name: Cow<'_, [u8]>| Bytes::from(name.into_owned());
        let [name, range_key] = match names {
            Names::Path(parts) => {
                endpoint.check(query, &[])?;
                parts.map(|it| owned(segment(it)))
            }
            Names::Query(keys) => {
                endpoint.check(query, keys)?;
                let missing =
                    || ApiError::invalid(format!("The parameter '{}' is missing.", keys[0]));
                let name = query.get(keys[0]).ok_or_else(missing)?;
                [
                    name,
                    keys.get(1).and_then(|it| query.get(it)).unwrap_or_default(),
                ]
                .map(owned)
            }
        };
        Ok(Route {
            endpoint,
            name,
            range_key,
        })
    }
}

/// Where a request has its name and its range key.
enum Names<'u> {
    Path([&'u str; 2]),
    /// In these parameters. Clients remove the segments `.` and `..` from a path, even if they are percent-encoded.
    Query(&'static [&'static str]),
}

/// Splits a path. Its last variable part may contain slashes.
fn resolve(path: &str) -> Option<(Methods, Names<'_>)> {
    if let Some(key) = path.strip_prefix("/api/v1/kv/") {
        return Some((KEY, Names::Path([key, ""])));
    }
    if let Some(keys) = path.strip_prefix("/items/") {
        return Some(match keys.split_once('/') {
            Some((partition_key, range_key)) => (ITEM, Names::Path([partition_key, range_key])),
            None => (PARTITION, Names::Path([keys, ""])),
        });
    }
    if let Some(name) = path.strip_prefix("/functions/") {
        return Some((FUNCTION, Names::Path([name, ""])));
    }
    if let Some(rest) = path.strip_prefix("/indexes/") {
        return match rest.split_once('/') {
            None => Some((INDEX, Names::Path([rest, ""]))),
            Some((name, "search")) => Some((("POST", &[Search]), Names::Path([name, ""]))),
            Some(_) => None,
        };
    }
    let methods: Methods = match path {
        "/api/v1/kv" => return Some((KEY, Names::Query(&["key"]))),
        "/api/v1/item" => return Some((ITEM, Names::Query(&["partition_key", "range_key"]))),
        "/api/v1/items" => return Some((RANGE, Names::Query(&["partition_key"]))),
        "/api/v1/keys" => ("GET, HEAD", &[ListKeys; 2]),
        "/api/v1/keys/read" => ("POST", &[ReadKeys]),
        "/api/v1/keys/write" => ("POST", &[WriteKeys]),
        "/items" => ("POST", &[PostItem]),
        "/batch" => ("POST", &[Batch]),
        "/functions" => ("GET, POST, HEAD", &[Functions, PostFunction, Functions]),
        "/api/v1/cluster/health" => ("GET, HEAD", &[Health; 2]),
        "/api/v1/cluster/stats" => ("GET, HEAD", &[ClusterStatistics; 2]),
        "/api/v1/admin/stats" => ("GET, HEAD", &[AdminStatistics; 2]),
        "/api/v1/watch" => ("GET", &[Watch]),
        "/openapi.json" => ("GET, HEAD", &[Description; 2]),
        _ => return None,
    };
    Some((methods, Names::Path([""; 2])))
}
