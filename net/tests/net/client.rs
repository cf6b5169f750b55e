//! The features of a client.

use std::assert_matches;
use std::fs;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use rejoin::{LwwRegister, OrSet, UndoLog, record};
use rejoin_net::{Change, Client, Error, Status};
use tokio::net::{TcpListener, TcpStream};

use super::{Cart, Server, add, items, noise, soon, until};

#[tokio::test]
async fn devices_that_begin_offline_merge_and_survive_restarts() {
    let mut server = Server::start().await;
    server.stop().await;
    for (name, item) in [("phone", "tea"), ("laptop", "milk")] {
        let client = server.client(name, "write");
        let cart = client.document::<Cart>("cart").await.unwrap();
        cart.edit(|cart| (cart.items.insert(item.into()), cart.visits.add(1))).await.unwrap();
        soon(client.status().wait_for(|status| matches!(status, Status::Offline(_)))).await.unwrap();
        assert!(!cart.is_synced());
    }
    let (phone, mut laptop) = (server.cart("phone", "write").await, server.cart("laptop", "write").await);
    assert_eq!(items(&phone), ["tea"]);
    server.resume().await;
    soon(phone.synced()).await.unwrap();
    while items(&laptop).len() < 2 {
        soon(laptop.changed()).await.unwrap();
    }
    soon(laptop.synced()).await.unwrap();
    drop((phone, laptop));

    server.stop().await;
    server.resume().await;
    let tablet = server.cart("tablet", "read").await;
    soon(tablet.synced()).await.unwrap();
    assert_eq!(
        (items(&tablet), tablet.read(|cart| cart.visits.get())),
        (vec!["milk".into(), "tea".into()], 2)
    );
}

#[tokio::test]
async fn dropped_documents_are_sent_and_then_leave_memory() {
    let server = Server::with(|options| options.linger = Duration::ZERO).await;
    let client = server.client("phone", "write");
    let name = |n| format!("Carts/{n}/{}", "Ä".repeat(n));
    for n in 0..50 {
        let cart = client.document::<Cart>(&name(n)).await.unwrap();
        cart.edit(|cart| cart.visits.add(1)).await.unwrap();
    }
    until(|| server.hub.stats().documents == 50 && server.hub.stats().open_documents == 0).await;
    assert_eq!(server.hub.stats().clients, 1);
    assert_eq!(client.document::<Cart>(&name(49)).await.unwrap().read(|cart| cart.visits.get()), 1);
    assert_eq!(server.hub.list("Carts/4", &name(40), 2).await.unwrap(), [name(41), name(42)]);
    assert_matches!(client.document::<Cart>("").await, Err(Error::Name));
}

#[tokio::test]
async fn a_restarted_client_sends_the_edits_of_documents_that_it_does_not_open() {
    let server = Server::start().await;
    let client = server.client("phone", "none");
    for n in 0..20 {
        let cart = client.document::<Cart>(&format!("carts/{n}")).await.unwrap();
        cart.edit(|cart| cart.items.insert("tea".into())).await.unwrap();
    }
    drop(client);
    // The application opens a document while it is being sent, and refused.
    let refusals = server.hub.stats().refusals;
    let client = server.client("phone", "none");
    until(|| server.hub.stats().refusals >= refusals + 60).await;
    let cart = client.document::<Cart>("carts/0").await.unwrap();
    client.set_token("write").unwrap();
    add(&cart, "milk").await;
    until(|| server.hub.stats().documents == 20).await;
    let laptop = server.client("laptop", "read");
    for (name, expected) in [("carts/0", &["milk", "tea"][..]), ("carts/9", &["tea"])] {
        for client in [&laptop, &client] {
            let cart = client.document::<Cart>(name).await.unwrap();
            soon(cart.synced()).await.unwrap();
            assert_eq!(items(&cart), expected);
        }
    }
}

#[tokio::test]
async fn a_folder_that_is_restored_in_place_uses_no_event_again() {
    let server = Server::start().await;
    let folder = server.directory.path().join("phone");
    let files = || fs::read_dir(&folder).unwrap().map(|file| file.unwrap().path());
    let session = async |item| {
        let cart = server.cart("phone", "write").await;
        add(&cart, item).await;
        cart.read(|cart| cart.id())
    };
    let id = session("tea").await;
    let copy: Vec<_> = files().map(|file| (fs::read(&file).unwrap(), file)).collect();
    assert_eq!(session("milk").await, id, "a restart needs no new id");
    files()
        .filter(|file| copy.iter().all(|(_, old)| old != file))
        .for_each(|it| fs::remove_file(it).unwrap());
    copy.iter().for_each(|(bytes, file)| fs::write(file, bytes).unwrap());
    server.cart("phone", "none").await.edit(|cart| cart.items.insert("rum".into())).await.unwrap();
    let (_phone, laptop) = (server.cart("phone", "write").await, server.cart("laptop", "read").await);
    until(|| items(&laptop) == ["milk", "rum", "tea"]).await;
}

#[cfg(unix)]
#[tokio::test]
async fn a_backup_of_a_running_client_that_is_restored_after_a_kill_uses_no_event_again() {
    let server = Server::start().await;
    let [folder, away] = ["phone", "away"].map(|name| server.directory.path().join(name));
    let files = || fs::read_dir(&folder).unwrap().map(|file| file.unwrap().path());
    let cart = server.cart("phone", "write").await;
    add(&cart, "tea").await;
    let copy: Vec<_> = files().map(|file| (fs::read(&file).unwrap(), file)).collect();
    add(&cart, "milk").await;
    // As with a kill, the client cannot stamp its folder.
    fs::rename(&folder, &away).unwrap();
    drop(cart);
    fs::rename(&away, &folder).unwrap();
    for file in files().filter(|file| copy.iter().all(|(_, old)| old != file)) {
        fs::remove_file(file).unwrap();
    }
    for (bytes, file) in copy.iter().filter(|(bytes, file)| fs::read(file).ok().as_ref() != Some(bytes)) {
        fs::write(file, bytes).unwrap();
    }
    server.cart("phone", "none").await.edit(|cart| cart.items.insert("rum".into())).await.unwrap();
    let (_phone, laptop) = (server.cart("phone", "write").await, server.cart("laptop", "read").await);
    until(|| items(&laptop) == ["milk", "rum", "tea"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_that_follows_the_stream_stays_equal_under_concurrent_edits() {
    let server = Server::start().await;
    let (ada, ben) = (server.cart("ada", "write").await, server.cart("ben", "write").await);
    add(&ada, "first").await;
    let mut changes = pin!(ada.changes(|cart| cart.items.iter().cloned().collect::<Vec<_>>()));
    for (writer, cart) in [&ada, &ada, &ben, &ben].into_iter().cloned().enumerate() {
        tokio::spawn(async move {
            for n in 0..25 {
                add(&cart, &format!("{writer} {n}")).await;
            }
        });
    }
    let mut view = Vec::new();
    while view.len() < 101 {
        match soon(changes.next()).await.unwrap() {
            Change::Snapshot(all) => view = all,
            Change::Diff { diff, .. } => view.extend(diff.items.added),
        }
    }
    view.sort();
    assert_eq!(view, items(&ada));
}

#[tokio::test]
async fn presence_arrives_and_ends_with_the_document() {
    let server = Server::start().await;
    let (client, mut ben) = (server.client("ada", "read"), server.cart("ben", "write").await);
    let ada = client.document::<Cart>("cart").await.unwrap();
    assert!(ada.announce(7_u32) && !ada.announce(noise(2_000)));
    while ben.present::<u32>() != [(ada.read(|cart| cart.id()), 7)] {
        soon(ben.presence_changed()).await.unwrap();
    }
    drop(ada);
    until(|| ben.present::<u32>().is_empty()).await;

    // A client whose connection breaks disappears long before the timeout, and returns with the next one.
    let ada = client.document::<Cart>("cart").await.unwrap();
    ada.announce(8_u32);
    until(|| ben.present::<u32>().len() == 1).await;
    let begun = std::time::Instant::now();
    client.set_token("none").unwrap();
    until(|| ben.present::<u32>().is_empty()).await;
    assert!(begun.elapsed() < Duration::from_secs(20));
    client.set_token("read").unwrap();
    until(|| ben.present::<u32>().len() == 1).await;
}

#[tokio::test]
async fn undo_leaves_the_edits_of_others() {
    let server = Server::start().await;
    let (ada, ben) =
        (server.cart("ada", "write").await.with_undo(UndoLog::new()), server.cart("ben", "write").await);
    add(&ada, "tea").await;
    add(&ben, "milk").await;
    until(|| items(&ada).len() == 2).await;
    assert!(ada.undo().await.unwrap() && !ada.undo().await.unwrap());
    until(|| items(&ben) == ["milk"]).await;
    assert!(ada.redo().await.unwrap());
    until(|| items(&ben) == ["milk", "tea"]).await;
}

#[tokio::test]
async fn old_code_and_the_hub_keep_a_new_field() {
    record! { #[derive(Shared)] struct Newer { items: OrSet<String>, coupon: LwwRegister<u32> } }
    let server = Server::start().await;
    let client = server.client("new", "write");
    let new = client.document::<Newer>("cart").await.unwrap();
    assert_matches!(client.document::<Cart>("cart").await, Err(Error::OtherType));
    new.edit(|cart| cart.coupon.set(10)).await.unwrap();
    soon(new.synced()).await.unwrap();
    add(&server.cart("old", "write").await, "tea").await;

    // The old client is updated, and finds the field on its own disk.
    let updated = server.client("old", "none").document::<Newer>("cart").await.unwrap();
    assert_eq!(updated.read(|cart| cart.coupon.get().copied()), Some(10));
    until(|| new.read(|cart| cart.items.contains("tea"))).await;
}

#[tokio::test]
#[allow(deprecated, reason = "these builders use the only provider")]
async fn a_wrong_path_and_an_untrusted_certificate_are_errors() {
    let server = Server::start().await;
    let certified = rcgen::generate_simple_self_signed(["localhost".into()]).unwrap();
    let key = rustls::pki_types::PrivateKeyDer::Pkcs8(certified.signing_key.serialize_der().into());
    let config = rustls::ServerConfig::builder().with_no_client_auth();
    let config = config.with_single_cert(vec![certified.cert.der().clone()], key).unwrap();
    let (acceptor, hub) = (tokio_rustls::TlsAcceptor::from(Arc::new(config)), server.address);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("wss://localhost:{}/sync", listener.local_addr().unwrap().port());
    tokio::spawn(async move {
        loop {
            if let Ok(mut stream) = acceptor.accept(listener.accept().await.unwrap().0).await {
                _ = tokio::io::copy_bidirectional(&mut stream, &mut TcpStream::connect(hub).await.unwrap())
                    .await;
            }
        }
    });

    let folder = server.directory.path().join("phone");
    for (url, reason) in [(url.clone(), "certificate"), (server.url() + "/other", "404")] {
        let cart = Client::open(&folder, &url, "write").unwrap().document::<Cart>("cart").await.unwrap();
        let error = soon(cart.synced()).await.unwrap_err();
        assert_matches!(&error, Error::Rejected(text) if text.contains(reason));
    }
    assert_matches!(Client::open(&folder, "http://localhost", "write"), Err(Error::Config(_)));

    let mut roots = rustls::RootCertStore::empty();
    roots.add(certified.cert.der().clone()).unwrap();
    let tls = rustls::ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
    let client = Client::open_with_tls(&folder, &url, "write", Arc::new(tls)).unwrap();
    add(&client.document("cart").await.unwrap(), "tea").await;
}
