//! Several hubs, and backups.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::{sink, stream};
use rejoin::{Codec, Version};
use rejoin_net::hub::Mirror;
use rejoin_net::{Client, Doc, Hub, Refusal};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::{Cart, Server, add, items, refusal, soon, until};

/// Links two hubs until the result is dropped.
fn link(a: &Server, b: &Server) -> JoinSet<()> {
    let ([(to_a, at_a), (to_b, at_b)], mut tasks) = ([(); 2].map(|()| mpsc::channel(4)), JoinSet::new());
    for (hub, is_dialer, mut incoming, outgoing) in
        [(a.hub.clone(), true, at_a, to_b), (b.hub.clone(), false, at_b, to_a)]
    {
        let incoming = stream::poll_fn(move |cx| incoming.poll_recv(cx));
        let outgoing =
            sink::unfold(outgoing, async |outgoing, message| outgoing.send(message).await.map(|()| outgoing));
        tasks.spawn(async move { hub.link(is_dialer, incoming, outgoing).await });
    }
    tasks
}

async fn brief() -> Server {
    Server::with(|options| options.linger = Duration::from_millis(50)).await
}

/// Opens the cart of a client of `home` on another hub.
async fn visit(home: &Server, client: &str, other: &Server) -> Doc<Cart> {
    let client = Client::open(home.directory.path().join(client), &other.url(), "write").unwrap();
    client.document("cart").await.unwrap()
}

#[tokio::test]
async fn edits_and_presence_pass_between_hubs_and_partitions_heal() {
    let (a, b, c) = (brief().await, brief().await, brief().await);
    // The hub in the middle has no client.
    let (near, _far) = (link(&a, &b), link(&c, &b));
    let (ada, cy) = (a.cart("ada", "write").await, c.cart("cy", "write").await);
    soon(cy.synced()).await.unwrap();
    // It has released the document by then, and closed its channels.
    until(|| b.hub.stats().open_documents == 0).await;
    ada.announce(6_u32);
    until(|| cy.present::<u32>().len() == 1).await;
    add(&ada, "tea").await;
    until(|| items(&cy) == ["tea"]).await;

    drop(near);
    until(|| a.hub.stats().peers == 0).await;
    ada.edit(|cart| cart.items.remove("tea")).await.unwrap();
    add(&ada, "milk").await;
    add(&cy, "rum").await;
    assert_ne!(a.hub.stats().digest, c.hub.stats().digest);
    let _near = link(&a, &b);
    until(|| items(&ada) == ["milk", "rum"] && items(&cy) == ["milk", "rum"]).await;

    assert_eq!(a.hub.stats().digest, c.hub.stats().digest);
    let ben = b.cart("ben", "read").await;
    ada.announce(7_u32);
    until(|| ben.present::<u32>().len() == 1).await;
}

#[tokio::test]
async fn a_new_hub_receives_all_documents_and_then_both_are_silent() {
    let (a, b) = (brief().await, brief().await);
    let (client, mut writers) = (a.client("ada", "write"), JoinSet::new());
    for n in 0..300 {
        let client = client.clone();
        writers
            .spawn(async move { add(&client.document(&format!("carts/{n}")).await.unwrap(), "tea").await });
    }
    writers.join_all().await;
    let _link = link(&a, &b);
    let stats = || [a.hub.stats(), b.hub.stats()];
    until(|| matches!(b.hub.stats(), stats if stats.peers == 1 && stats.peers_ahead == 0)).await;
    assert_eq!(b.hub.stats().documents, 300);
    until(|| stats().iter().all(|stats| stats.documents == 300 && stats.open_documents == 0)).await;
    tokio::time::sleep(Duration::from_millis(300)).await;
    let before = stats();
    tokio::time::sleep(Duration::from_millis(500)).await;
    for (before, after) in before.into_iter().zip(stats()) {
        // There may have been a heartbeat.
        assert!(after.peer_bytes - before.peer_bytes <= 2 && after.splits == 0, "{before:?} {after:?}");
    }
    let [here, there] =
        [a.hub.read("carts/7").await, b.hub.read("carts/7").await].map(|it| it.unwrap().unwrap());
    assert_eq!(here.encode(), there.encode());
}

#[tokio::test]
async fn a_client_with_edits_of_others_waits_until_its_new_hub_has_them() {
    let (a, b) = (brief().await, brief().await);
    add(&a.cart("ada", "write").await, "tea").await;
    add(&a.cart("ben", "write").await, "milk").await;
    let ben = visit(&a, "ben", &b).await;
    ben.edit(|cart| cart.items.insert("rum".into())).await.unwrap();
    assert_eq!(refusal(soon(ben.synced()).await), Refusal::Behind);
    let _link = link(&a, &b);
    until(|| ben.is_synced()).await;
    let ada = a.cart("ada", "write").await;
    until(|| items(&ada) == ["milk", "rum", "tea"]).await;
}

#[tokio::test]
async fn a_deleted_document_does_not_return() {
    let (mut a, b) = (brief().await, brief().await);
    let first_link = link(&a, &b);
    let ada = a.cart("ada", "write").await;
    add(&ada, "tea").await;
    until(|| b.hub.stats().documents == 1).await;
    drop(first_link);

    let ben = b.cart("ben", "write").await;
    add(&ben, "milk").await;
    a.hub.delete("cart").await.unwrap();
    a.stop().await;
    a.resume().await;
    let _link = link(&a, &b);
    for (server, mut cart) in [(&a, ada), (&b, ben)] {
        let error = soon(async {
            loop {
                if let Err(error) = cart.changed().await {
                    break error;
                }
            }
        });
        assert_eq!(refusal::<()>(Err(error.await)), Refusal::Deleted);
        until(|| server.hub.stats().documents == 0).await;
        assert!(server.hub.read("cart").await.unwrap().is_none());
    }
}

#[tokio::test]
async fn clients_return_what_a_restored_backup_lacks() {
    let (mut server, mut backup) = (Server::start().await, Vec::new());
    let (ada, ben) = (server.cart("ada", "write").await, server.cart("ben", "write").await);
    add(&ada, "tea").await;
    server.hub.delete("gone").await.unwrap();
    server.hub.backup(&mut backup).unwrap();
    add(&ben, "milk").await;
    until(|| items(&ada).len() == 2).await;
    drop(ben);
    server.stop().await;

    let directory = server.directory.path().join("hub");
    assert!(Hub::restore(&directory, &mut &backup[..]).is_err(), "it has documents");
    std::fs::remove_dir_all(&directory).unwrap();
    for at in [0, backup.len() / 2, backup.len() - 1] {
        let mut damaged = backup.clone();
        damaged[at] ^= 1;
        assert!(
            Hub::restore(&directory, &mut &damaged[..]).is_err()
                && Hub::restore(&directory, &mut &backup[..at]).is_err()
        );
    }
    Hub::restore(&directory, &mut &backup[..]).unwrap();
    server.options.accept_foreign_edits = true;
    server.resume().await;
    assert_eq!(server.hub.stats().documents, 1);
    let (client, cy) = (server.client("cy", "read"), server.cart("dan", "read").await);
    until(|| items(&cy) == ["milk", "tea"]).await;
    assert_eq!(
        refusal(soon(client.document::<Cart>("gone").await.unwrap().synced()).await),
        Refusal::Deleted
    );
}

#[tokio::test]
async fn a_writer_that_tells_two_hubs_different_things_is_reported() {
    let (a, b, device) = (brief().await, brief().await, rejoin_net::protocol::Device::random());
    let id = device.new_id();
    for (server, item) in [(&a, "tea"), (&b, "rum")] {
        super::hostile::write_as(server, device, id, item).await.unwrap();
    }
    let _link = link(&a, &b);
    until(|| a.hub.stats().splits + b.hub.stats().splits > 0).await;
}

#[tokio::test]
async fn a_room_repeats_its_presence_at_most_once_a_second() {
    struct Presence(mpsc::UnboundedSender<()>);

    impl Mirror for Presence {
        fn changed(&self, _: &str, _: &Version) {}

        fn deleted(&self, _: &str) {}

        fn announced(&self, _: &str, bytes: Vec<u8>) {
            if !bytes.is_empty() {
                _ = self.0.send(());
            }
        }
    }

    let (server, (sender, mut sent)) = (Server::start().await, mpsc::unbounded_channel());
    server.hub.mirror_to(Arc::new(Presence(sender))).unwrap();
    let ada = server.cart("ada", "write").await;
    ada.announce(7_u32);
    soon(sent.recv()).await;
    let begun = Instant::now();
    for _ in 0..3 {
        server.hub.handle_announcements("cart", Vec::new());
        soon(sent.recv()).await;
    }
    assert!(begun.elapsed() > Duration::from_millis(1_500));
}
