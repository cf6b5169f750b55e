//! One stock in both keyspaces: the list `books`, and the counter `sold`. A sale pops a book.

use super::Demo;
use crate::api::http::{BOOKS, SOLD};
use crate::error::Error;
use crate::keyspace::types::list::End;

impl Demo {
    /// Leaves one book in each keyspace, and none sold.
    pub(super) async fn restock(&self) -> Result<(), Error> {
        let mut outcome = Err(Error::NoLeader);
        for node in self.members().iter().map(|member| &member.node) {
            if node.group().status().await.is_some_and(|status| status.role == "leader") {
                let [books, sold] = [BOOKS, SOLD].map(|key| format!("keys/{key}"));
                let stock = [
                    ("DELETE", &*books, ""),
                    ("DELETE", &sold, ""),
                    ("POST", &format!("lists/{BOOKS}"), "\"Emma\""),
                ];
                node.write_strong(&stock).await?;
                let restock = |db: &mut crate::db::Db| {
                    [BOOKS, SOLD].iter().for_each(|key| _ = db.keys.delete(key.as_bytes()));
                    db.keys.push(BOOKS.as_bytes(), End::Right, &[b"Emma"]).map(drop)
                };
                outcome = node.handle().run(restock).await?;
                break;
            }
        }
        outcome
    }

    /// Sells a book on a node. Returns false if it finds none.
    pub(super) async fn sell(&self, at: usize, is_strong: bool) -> Result<bool, Error> {
        let node = &self.members()[at].node;
        if is_strong {
            let has_sold = node.write_strong(&[("DELETE", &format!("lists/{BOOKS}"), "")]).await?;
            return Ok(has_sold && node.write_strong(&[("POST", &format!("count/{SOLD}"), "1")]).await?);
        }
        let take_one = |db: &mut crate::db::Db| {
            let book = db.keys.pop(BOOKS.as_bytes(), End::Right, 1)?;
            book.map(|_| db.keys.increment(SOLD.as_bytes(), 1)).transpose().map(|sold| sold.is_some())
        };
        node.handle().run(take_one).await?
    }
}
