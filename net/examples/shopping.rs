//! A shopping list that several terminals share. Type an item to add it, or `-item` to remove it.
//!
//! ```sh
//! cargo run --example shopping -- FOLDER ws://localhost:5000/sync TOKEN
//! ```

use rejoin::{OrSet, record};
use rejoin_net::Client;
use tokio::io::{AsyncBufReadExt, BufReader, stdin};

record! {
    #[derive(Shared)]
    struct List {
        items: OrSet<String>,
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [_, folder, url, token] = &std::env::args().collect::<Vec<_>>()[..] else {
        return Err("usage: shopping FOLDER URL TOKEN".into());
    };
    let client = Client::open(folder, url, token)?;
    let mut list = client.document::<List>("lists/home").await?;
    let mut lines = BufReader::new(stdin()).lines();
    loop {
        tokio::select! {
            changed = list.changed() => {
                changed?;
                list.read(|list| println!("{:?}", list.items));
            }
            line = lines.next_line() => {
                let Some(line) = line? else { return Ok(list.synced().await?) };
                list.edit(|list| match line.strip_prefix('-') {
                    Some(item) => list.items.remove(item),
                    None => list.items.insert(line),
                })
                .await?;
            }
        }
    }
}
