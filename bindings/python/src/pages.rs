//! One page of a scan or of a query, which the SDK runs as a scan.

use atoll_client::{Cursor, Error, Keyspace, Scan};
use pyo3::prelude::*;

use crate::options::{Options, parse, with};
use crate::outcome::{Form, Outcome, invalid};

pub(crate) struct PageRequest {
    keys: Selection,
    size: u32,
    form: Form,
    cursor: Option<Cursor>,
}

#[derive(FromPyObject)]
pub(crate) enum Selection {
    /// Prefix, start, end, segment, reverse.
    Range(Vec<u8>, Vec<u8>, Vec<u8>, (u32, u32), bool),
    /// Index, group, eq, [gt, gte, lt, lte, prefix], reverse.
    Query(String, Option<Vec<u8>>, Vec<String>, [Option<String>; 5], bool),
}

impl PageRequest {
    pub(crate) fn parse(
        keys: Selection,
        size: u32,
        form: &str,
        cursor: Option<String>,
    ) -> PyResult<Self> {
        let form = match form {
            "keys" => Form::Keys,
            "strings" => Form::Strings,
            "typed" => Form::Typed,
            other => return Err(invalid(format!("unknown form `{other}`"))),
        };
        Ok(Self { keys, size, form, cursor: parse(cursor)? })
    }

    pub(crate) async fn execute(
        &self,
        keyspace: &Keyspace,
        options: &Options,
    ) -> Result<Outcome, Error> {
        let scan = self.keys.scan(keyspace).page_size(self.size);
        let scan = match self.form {
            Form::Keys => scan.keys_only(),
            Form::Strings => scan,
            Form::Typed => scan.with_types(),
        };
        let scan = with!(
            scan,
            level(options.level),
            deadline(options.timeout),
            after(self.cursor.clone())
        );
        scan.page().await.map(|page| Outcome::Page(page, self.form))
    }
}

impl Selection {
    fn scan(&self, keyspace: &Keyspace) -> Scan {
        let (scan, is_reverse) = match self {
            Self::Range(prefix, start, end, (index, count), is_reverse) => {
                let scan = keyspace.scan().prefix(prefix).from(start).to(end);
                (scan.segment(*index, *count), is_reverse)
            }
            Self::Query(index, group, eq, [gt, gte, lt, lte, prefix], is_reverse) => {
                let query = eq.iter().fold(keyspace.query(index), |query, value| query.eq(value));
                let query =
                    with!(query, group(group), gt(gt), gte(gte), lt(lt), lte(lte), prefix(prefix));
                (query.into_scan(), is_reverse)
            }
        };
        if *is_reverse { scan.reverse() } else { scan }
    }
}
