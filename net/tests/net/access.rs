//! Access and limits. Each refusal reaches the application.

use std::time::{Duration, Instant};

use rejoin_net::{Access, Refusal};

use super::{Cart, Server, add, items, noise, refusal, soon, until};

#[tokio::test]
async fn edits_wait_on_the_disk_for_a_valid_token() {
    let server = Server::start().await;
    let client = server.client("phone", "wrong");
    let mut cart = client.document::<Cart>("cart").await.unwrap();
    assert_eq!(refusal(soon(cart.changed()).await), Refusal::Denied);
    cart.edit(|cart| cart.items.insert("tea".into())).await.unwrap();
    assert_eq!(refusal(soon(cart.synced()).await), Refusal::Denied);
    client.set_token("old").unwrap();
    assert_eq!(refusal(soon(cart.synced()).await), Refusal::Expired);
    assert_eq!(server.hub.stats().documents, 0);
    // The edit is sent even after its handle was dropped.
    drop(cart);
    tokio::time::sleep(Duration::from_millis(100)).await;
    client.set_token("write").unwrap();
    until(|| server.hub.stats().documents == 1).await;
}

#[tokio::test]
async fn an_open_document_is_closed_when_its_access_expires() {
    let server = Server::start().await;
    let mut cart = server.cart("phone", "brief").await;
    assert_eq!(refusal(soon(cart.changed()).await), Refusal::Expired);
}

#[tokio::test]
async fn a_reader_with_offline_edits_is_told_so_and_keeps_receiving() {
    let server = Server::start().await;
    server.cart("reader", "none").await.edit(|cart| cart.items.insert("spam".into())).await.unwrap();
    let (reader, writer) = (server.cart("reader", "read").await, server.cart("writer", "write").await);
    assert_eq!(refusal(soon(reader.synced()).await), Refusal::ReadOnly);
    assert_eq!(refusal(reader.edit(|cart| cart.items.clear()).await), Refusal::ReadOnly);
    assert_eq!(reader.access(), Some(Access::Read));
    add(&writer, "tea").await;
    until(|| items(&reader) == ["spam", "tea"]).await;
    assert_eq!(items(&writer), ["tea"]);
}

#[tokio::test]
async fn a_document_that_is_too_large_is_accepted_once_it_has_shrunk() {
    let server = Server::with(|options| options.max_document_bytes = 20_000).await;
    let (ada, ben) = (server.cart("ada", "write").await, server.cart("ben", "write").await);
    // The first one exceeds the limit for a document, and the second that for a message too.
    for len in [25_000, 100_000] {
        let large = noise(len);
        ada.edit(|cart| cart.items.insert(large.clone())).await.unwrap();
        assert_eq!(refusal(soon(ada.synced()).await), Refusal::TooLarge);
        add(&ben, "milk").await;
        assert!(!items(&ben).contains(&large));
        ada.edit(|cart| cart.items.remove(&large)).await.unwrap();
        add(&ada, "tea").await;
    }
    // Overwritten values do not count.
    for _ in 0..20 {
        ada.edit(|cart| cart.items.retain(|item| item.len() < 10)).await.unwrap();
        add(&ada, &noise(5_000)).await;
    }
    until(|| items(&ben) == items(&ada)).await;
}

#[tokio::test]
async fn a_connection_has_few_documents_and_a_rate() {
    let server =
        Server::with(|options| (options.max_documents, options.max_bytes_per_second) = (1, 100_000)).await;
    let client = server.client("phone", "write");
    let (first, begun) = (client.document::<Cart>("first").await.unwrap(), Instant::now());
    add(&first, &noise(350_000)).await;
    assert!(begun.elapsed() > Duration::from_secs(1));
    let second = client.document::<Cart>("second").await.unwrap();
    assert_eq!(refusal(soon(second.synced()).await), Refusal::TooManyDocuments);
    drop(first);
    until(|| second.access().is_some()).await;
    add(&second, "tea").await;
}

#[tokio::test]
async fn a_sustained_excess_is_refused_and_its_result_arrives_after_a_pause() {
    let server =
        Server::with(|options| (options.max_document_bytes, options.max_bytes_per_second) = (50_000, 50_000))
            .await;
    let cart = server.cart("phone", "write").await;
    let flood = async {
        loop {
            cart.edit(|cart| (cart.items.clear(), cart.items.insert(noise(20_000)))).await?;
            cart.synced().await?;
        }
    };
    assert_eq!(refusal::<()>(soon(flood).await), Refusal::TooFast);
    let other = server.cart("laptop", "read").await;
    until(|| items(&other) == items(&cart)).await;
}
