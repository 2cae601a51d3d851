"""The web UI at `/ui/`, in a real browser, with real members behind it."""

import json
import os
import re
import urllib.request
from collections.abc import Iterator
from urllib.parse import quote

import pytest

from kvstore.client import EVERYTHING, Client, Put, prefix
from tests.conftest import FULL
from tests.e2e.test_authors import wait_for_version
from tests.support.clusters.process import KVSTORED, ClusterProcess, Program
from tests.support.tools import browser as browsers
from tests.support.tools.browser import Visit
from tests.support.tools.console import visit_by_kvstore_ui

pytestmark = [
    pytest.mark.slow,
    browsers.needs_chromium,
]

SCRIPT = "<img src=x onerror=alert(1)><script>alert(2)</script>"
WRITES = re.compile("Edit|Delete|Save")
MANY = 1_000_000 if FULL else 30_000
LARGE_BYTES = 10 * 1024 * 1024
KUBERNETES_OBJECT = (
    b"k8s\x00\n\x0f\n\x02v1\x12\tConfigMap\x12\x1f\n\x06\n\x04shop\x12\x15\n\x06colour"
    b'\x12\x0b<b>blue</b>\x1a\x00"\x00'
)
"""A ConfigMap in protobuf."""
APP = {"permType": "READWRITE", "key": "YXBwLw==", "range_end": "YXBwMA=="}
"""The range of all keys with the prefix app/."""
USERS: list[tuple[str, dict[str, object]]] = [
    ("user/add", {"name": "root", "password": "rootpw"}),
    ("role/add", {"name": "root"}),
    ("user/grant", {"user": "root", "role": "root"}),
    ("user/add", {"name": "ann", "password": "annpw"}),
    ("role/add", {"name": "app"}),
    ("role/grant", {"name": "app", "perm": APP}),
    ("role/grant", {"name": "app", "perm": {"permType": "READ", "key": "bW90ZA=="}}),  # motd
    ("user/grant", {"user": "ann", "role": "app"}),
    ("enable", {}),
]


@pytest.fixture(scope="module")
def browser() -> Iterator[browsers.Browser]:
    with browsers.browser(is_root=os.geteuid() == 0) as found:
        yield found


@pytest.fixture(scope="module")
def cluster() -> Iterator[ClusterProcess]:
    flags = ["--enable-ui", "--max-txn-ops=1000", f"--max-request-bytes={2 * LARGE_BYTES}"]
    with ClusterProcess(KVSTORED, flags=flags) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def store(cluster: ClusterProcess) -> Iterator[Client]:
    with Client(cluster.endpoints[0]) as client:
        yield client


@pytest.fixture
def visit(browser: browsers.Browser, cluster: ClusterProcess, store: Client) -> Iterator[Visit]:
    """A browser window with the web UI of an empty store."""
    store.delete(EVERYTHING)
    context = browser.new_context()
    found = Visit(context, f"http://{cluster.endpoints[0]}/ui/")
    yield found
    context.close()
    assert found.errors == []
    assert found.hosts == {cluster.endpoints[0]}, "the UI contacted another origin"


def test_keys_are_shown_as_a_tree_that_updates_live(visit: Visit, store: Client) -> None:
    visit.sees("There are no keys.")
    store.put("app/colour", "blue")
    visit.row("app/")
    visit.row("colour")
    visit.sees("blue", at=".key")
    store.put("app/colour", "green")
    visit.sees("green", at=".key")
    store.put("app/size", '{"id":12345678901234567890}')
    visit.row("size")
    visit.sees('"id": 12345678901234567890', at=".key")
    store.delete("app/size")
    visit.sees("This key does not exist.")


def test_markup_script_and_bytes_stay_text(visit: Visit, store: Client) -> None:
    store.put(f"a{SCRIPT}", SCRIPT)
    store.put(b"b\xff\x00\n", b"\x00\xfe")
    visit.row("a<img src=x onerror=alert(1)><script>alert(2)</")
    visit.row("script>")
    visit.sees(SCRIPT, at=".key pre")
    visit.row(r"b\xff\x00\x0a")
    visit.sees("00 fe", at=".key pre")
    assert visit.page.locator("img:not([src='icon.svg'])").count() == 0


def test_markup_stays_text_in_every_view(visit: Visit, store: Client) -> None:
    key = SCRIPT.replace("/", "")
    address = f"{visit.url}#/keys/{quote(key, safe='')}"
    first = store.put(key, "before").header.revision
    store.put(key, SCRIPT)
    visit.page.goto(f"{address}?show=history")
    visit.page.locator("summary").first.click()
    visit.sees(SCRIPT, at=".change")
    visit.page.goto(f"{address}?at={first}&show=changes")
    visit.page.locator("summary").first.click()
    visit.sees(SCRIPT, at=".change")
    with store.lease(60) as lease:
        store.put(f"{key}/{lease.lease_id:x}", "", lease=lease.lease_id)
        visit.page.get_by_role("link", name="Cluster", exact=True).click()
        visit.sees(key, at="table")
    visit.page.get_by_role("link", name="Live").click()
    visit.sees("Waiting for the next change")
    store.put(key, SCRIPT)
    visit.sees(SCRIPT, at=".feed")
    visit.page.get_by_role("link", name="Keys").click()
    visit.page.get_by_label("Search keys").fill("<script>")
    visit.sees(key, at=".results")
    assert visit.page.locator("img:not([src='icon.svg'])").count() == 0


def test_what_a_real_kube_apiserver_stores_is_shown_as_yaml(visit: Visit, store: Client) -> None:
    store.put("/registry/configmaps/default/shop", KUBERNETES_OBJECT)
    visit.page.goto(f"{visit.url}#/keys/%2Fregistry%2Fconfigmaps%2Fdefault%2Fshop")
    visit.sees("kind: ConfigMap", at=".key pre")
    visit.sees('colour: "<b>blue</b>"', at=".key pre")


def test_a_conflicting_edit_shows_the_other_writers_value(visit: Visit, store: Client) -> None:
    store.put("greeting", "hello")
    visit.row("greeting")
    visit.page.get_by_role("button", name="Edit").click()
    visit.page.get_by_label("Value").fill("mine")
    store.put("greeting", "theirs")
    visit.page.get_by_role("button", name="Save").click()
    visit.sees("the key was modified concurrently")
    visit.sees("theirs", at=".message")
    assert store.get("greeting").value == b"theirs"
    visit.page.get_by_role("button", name="Overwrite").click()
    visit.sees("mine", at=".key pre")
    assert store.get("greeting").value == b"mine"


@pytest.mark.parametrize("value", ["a=1\r\nb=2\r\n", "\ufeffمی\u200cشد 👩\u200d💻\n"])
def test_text_is_copied_and_edited_as_it_is_stored(visit: Visit, store: Client, value: str) -> None:
    store.put("app/100% text?", value)
    visit.page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    visit.page.goto(f"{visit.url}#/keys/app/100% text?")
    visit.page.get_by_role("button", name="Copy value").click()
    visit.sees("Value copied.")
    assert visit.page.evaluate("navigator.clipboard.readText()") == value
    visit.page.get_by_role("button", name="Edit").click()
    visit.page.keyboard.type("c=3")
    visit.page.get_by_role("button", name="Save").click()
    visit.sees("c=3", at=".key pre")
    assert store.get("app/100% text?").value.decode() == f"{value}c=3"


def test_syntax_is_colored_and_stays_text(visit: Visit, store: Client) -> None:
    store.put("json", json.dumps({"html": SCRIPT}))
    store.put("yaml", f"html: {SCRIPT}\nsize: 3\n")
    for key in ("json", "yaml"):
        visit.row(key)
        visit.sees(SCRIPT, at=f"[data-format={key}] .syntax-string")
        visit.sees("html", at=".syntax-name")
    assert visit.page.locator("img:not([src='icon.svg'])").count() == 0


def test_a_key_is_written_with_a_ttl_a_lease_or_neither(visit: Visit, store: Client) -> None:
    page = visit.page

    def save(expires: str, fields: dict[str, str]) -> int:
        version = store.get("k").version
        page.get_by_role("button", name="Edit").click()
        page.get_by_label("Expires").select_option(label=expires)
        for label, text in fields.items():
            page.get_by_label(label).fill(text)
        page.get_by_role("button", name="Save").click()
        visit.sees(str(version + 1), at=".facts div:has-text('Version')")
        return store.get("k").lease

    store.put("k", "v")
    visit.row("k")
    granted = save("after a TTL", {"TTL": "600"})
    visit.sees("TTL 10 min")
    assert save("with its current lease", {}) == granted != 0
    with store.lease(60) as lease:
        assert (
            save("with a lease that exists", {"Lease ID": f"{lease.lease_id:x}"}) == lease.lease_id
        )
        assert save("never", {}) == 0


def test_a_folder_is_deleted_only_as_it_was_counted(visit: Visit, store: Client) -> None:
    for key in ("old/a", "old/sub/b", "old0", "older/c"):
        store.put(key, "")
    visit.row("old/")
    visit.page.keyboard.press("Delete")
    visit.sees("This deletes 2 keys")
    visit.page.keyboard.press("Enter")  # the focus is on Cancel
    visit.page.get_by_role("button", name="Delete folder").click()
    visit.sees("This deletes 2 keys")
    store.put("old/unseen", "")
    visit.page.get_by_role("button", name="Delete 2 keys").click()
    visit.sees("Nothing was deleted")
    visit.page.get_by_role("button", name="Delete 3 keys").click()
    visit.sees("Deleted 3 keys.")
    assert [kv.key for kv in store.range(EVERYTHING).kvs] == [b"old0", b"older/c"]


def test_a_large_value_is_shown_in_part_and_saved_whole(visit: Visit, store: Client) -> None:
    value = "<b>0123456789</b>\n" * (LARGE_BYTES // 18)
    store.put("large", value)
    visit.row("large")
    visit.sees("<b>0123456789</b>", at=".key pre")
    visit.sees("Show more of 10 MiB")
    assert len(visit.page.locator(".key pre").inner_text()) < 300_000
    with visit.page.expect_download() as download:
        visit.page.get_by_role("button", name="Download").click()
    assert download.value.path().read_text() == value


def test_a_revision_compacted_while_shown_is_reported_as_gone(visit: Visit, store: Client) -> None:
    then = store.put("k", "old").header.revision
    now = store.put("k", "new").header.revision
    visit.page.goto(f"{visit.url}#/keys/k?at={then}")
    visit.sees("old", at=".key pre")
    store.compact(now)
    visit.page.reload()
    visit.sees("This revision has been compacted.")
    visit.page.get_by_role("button", name="Back to now").click()
    visit.sees("new", at=".key pre")


def test_a_hidden_tab_sends_no_requests(visit: Visit, store: Client) -> None:
    store.put("k", "seen")
    visit.row("k")
    visit.sees("seen", at=".key pre")
    visit.set_visible(False)
    visit.page.wait_for_timeout(500)  # let pending requests finish
    asked = len(visit.requests)
    store.put("k", "unseen")
    visit.page.wait_for_timeout(1500)
    assert visit.requests[asked:] == []
    assert _watchers(visit.url) == 0
    visit.set_visible(True)
    visit.sees("unseen", at=".key pre")


def test_a_key_is_written_and_deleted_by_keyboard(visit: Visit, store: Client) -> None:
    visit.sees("There are no keys.")
    page = visit.page
    page.keyboard.press("n")
    page.keyboard.type("app/new")
    page.keyboard.press("Tab")
    page.keyboard.type("one\ntwo")
    page.keyboard.press("Control+Enter")
    visit.sees("one", at=".key pre")
    assert store.get("app/new").value == b"one\ntwo"
    page.get_by_role("button", name="Delete", exact=True).click()
    page.keyboard.press("Enter")
    visit.sees("This key does not exist.")
    assert store.get("app/new") is None


def test_many_keys_are_loaded_as_they_scroll_into_view(visit: Visit, store: Client) -> None:
    for start in range(0, MANY, 1000):
        store.txn(success=[Put(f"many/in/{i:07}", "") for i in range(start, start + 1000)])
    responses: list[int] = []
    visit.page.on(
        "response",
        lambda response: responses.append(int(response.headers.get("content-length", 0))),
    )
    visit.page.reload()
    visit.sees(f"{MANY:,}")
    visit.row("many/")
    visit.row("in/")
    visit.sees("0000000")
    visit.page.keyboard.press("End")
    visit.sees(f"{MANY - 1:07}")
    tree = visit.page.locator(".tree")
    tree.evaluate("tree => tree.scrollTop = tree.scrollHeight / 2")
    visit.page.wait_for_function(
        """many => {
            const shown = Number(document.querySelector(".key-row .name")?.textContent);
            return Math.abs(shown - many / 2) < many / 50;
        }""",
        arg=MANY,
    )
    visit.page.goto(f"{visit.url}#/keys/many%2Fin%2F{MANY // 3:07}")
    visit.page.reload()
    visit.sees(f"{MANY // 3:07}", at=".row.chosen")
    assert max(responses) < 200_000, "a response held more than one page of keys"
    search = visit.page.get_by_label("Search keys")
    search.fill("N/0029999")
    visit.sees("1 match in")
    search.fill("00")
    visit.sees("200 matches in the first 200 keys")
    visit.page.get_by_role("button", name="Continue").click()
    visit.sees("400 matches in the first 400 keys")


def test_a_deleted_folder_is_shown_in_the_past_and_restored(visit: Visit, store: Client) -> None:
    store.put("old/a", "1")
    store.put("old/b", "2")
    then = store.put("other", "same").header.revision
    visit.sees("old/")
    store.delete(prefix("old/"))
    store.put("old/c", "later")
    visit.row("old/")
    visit.sees("c", at=".row")
    visit.page.get_by_label("Revision", exact=True).fill(str(then))
    visit.sees(f"Revision {then:,}")
    visit.row("a")
    visit.sees("1", at=".key pre")
    visit.page.get_by_role("button", name="What changed?").click()
    visit.sees("Keys: 2 deleted, 1 new.")
    visit.page.get_by_role("button", name="Restore revision").click()
    visit.sees("restores 2 values and deletes 1 key created since then")
    assert store.get("old/a") is None, "it is shown first"
    visit.page.get_by_role("button", name="Apply").click()
    visit.sees("Restored these keys")
    assert [(kv.key, kv.value) for kv in store.range(prefix("old/")).kvs] == [
        (b"old/a", b"1"),
        (b"old/b", b"2"),
    ]


def test_a_restore_does_not_overwrite_an_unseen_change(visit: Visit, store: Client) -> None:
    then = store.put("old/a", "1").header.revision
    store.delete("old/a")
    visit.page.goto(f"{visit.url}#/keys/old%2F?at={then}&show=changes")
    visit.page.get_by_role("button", name="Restore revision").click()
    store.put("old/a", "quicker")
    visit.page.get_by_role("button", name="Apply").click()
    visit.sees("Nothing was written")
    assert store.get("old/a").value == b"quicker"


def test_the_history_of_a_key_continues_past_its_deletion(visit: Visit, store: Client) -> None:
    store.put("told", "one\ntwo")
    store.put("told", "one\n2")
    store.delete("told")
    visit.page.goto(f"{visit.url}#/keys/told?show=history")
    entries = visit.page.locator(".entries li")
    entries.nth(2).wait_for()
    assert [text.split()[0] for text in entries.all_inner_texts()] == [
        "deleted",
        "changed",
        "created",
    ]
    entries.nth(1).locator("summary").click()
    assert entries.nth(1).locator(".removed").inner_text().split() == ["-", "two"]
    store.put("told", "again")
    entries.nth(3).wait_for()


def test_the_history_names_each_author_as_text(browser: browsers.Browser) -> None:
    with ClusterProcess(KVSTORED, flags=["--enable-ui", "--bcrypt-cost=4"]) as cluster:
        wait_for_version(cluster)
        with Client(cluster.endpoints[0]) as store:
            store.put("app/told", "1")
            store.user_add(f"{SCRIPT}\n", "pw")
            for path, body in USERS[:-1]:
                _call(cluster.endpoints[0], path, body)
            store.user_grant_role(f"{SCRIPT}\n", "app")
            store.auth_enable()
        with Client(cluster.endpoints[0], user=f"{SCRIPT}\n", password="pw") as store:
            store.put("app/told", "2", lease=store.grant(5).lease_id)
        context = browser.new_context()
        visit = Visit(context, f"http://{cluster.endpoints[0]}/ui/")
        _sign_in(visit, "annpw")
        visit.page.get_by_role("button", name="Sign out").wait_for()
        visit.page.goto(f"{visit.url}#/keys/app/told?show=history")
        authors = visit.page.locator(".entries .author")
        authors.nth(2).wait_for()
        expiry, user, address = authors.all_inner_texts()
        assert (expiry, user) == ("lease expired", f"by {SCRIPT}\\x0a")
        assert address.startswith("by 127.0.0.1:")
        assert visit.errors == []
        context.close()


def test_more_changes_than_can_be_read_are_shown_in_part(visit: Visit, store: Client) -> None:
    visit.page.get_by_role("link", name="Live").click()
    visit.sees("Waiting for the next change")
    store.txn(success=[Put(f"flood/{i}", "") for i in range(400)])
    visit.sees("Too many changes to display")
    last = visit.page.locator(".feed li").first
    while "last" not in last.inner_text():  # it reconnects after a pause
        store.put("last", "")
        visit.page.wait_for_timeout(200)


def test_the_cluster_its_locks_and_live_changes_are_shown(visit: Visit, store: Client) -> None:
    with store.lease(60) as lease:
        store.put(f"nightly/{lease.lease_id:x}", "", lease=lease.lease_id)
        visit.page.get_by_role("link", name="Cluster", exact=True).click()
        visit.sees("leader", at="table")
        visit.sees("nightly", at="table")
        visit.sees("Puts", at="figure")
    visit.page.get_by_role("link", name="Access").click()
    visit.sees("Authentication is off")
    visit.page.get_by_role("link", name="Live").click()
    visit.sees("Waiting for the next change")
    store.put("a<b>", "<i>x</i>")
    visit.sees("<i>x</i>", at=".feed")


def test_locks_beyond_the_inspected_leases_are_said_to_be_missing(
    visit: Visit, store: Client
) -> None:
    with store.semaphore("gpus", 2), store.semaphore("disks", 2):
        visit.page.evaluate("""async () => {
            const [{ Api }, { LeasesPanel }] =
                await Promise.all([import("/ui/api.js"), import("/ui/leases_panel.js")]);
            const panel = new LeasesPanel(new Api());
            document.body.replaceChildren(panel.element);
            await panel.show(1);
        }""")
        visit.sees("Locks may be missing")
        visit.page.get_by_role("button", name="Inspect all").click()
        visit.page.get_by_text("semaphore of 2").nth(1).wait_for()


def test_a_leased_value_is_never_made_permanent(visit: Visit, store: Client) -> None:
    store.put("session", "ann", ttl=600)
    visit.page.goto(f"{visit.url}#/keys/session")
    visit.page.get_by_role("button", name="Edit").click()
    visit.page.locator("textarea").fill("bob")
    store.revoke(store.get("session").lease)
    visit.page.get_by_role("button", name="Save").click()
    visit.page.get_by_role("button", name="Create again").click()
    visit.sees("Choose when it expires")
    visit.page.get_by_role("button", name="Cancel").click()
    visit.page.goto(f"{visit.url}#/keys/session?show=history")
    visit.page.locator(".entries summary").nth(1).click()
    visit.page.get_by_role("button", name="Restore this value").click()
    visit.sees("would now never expire")
    assert store.get("session") is None


@pytest.mark.etcd
def test_the_web_ui_works_with_a_real_etcd(
    browser: browsers.Browser, reference_etcd: Program
) -> None:
    with ClusterProcess(reference_etcd) as cluster:
        visit_by_kvstore_ui(browser, cluster.endpoints[0])


def test_a_server_is_shown_as_unreachable_until_it_is_back(
    visit: Visit, store: Client, cluster: ClusterProcess
) -> None:
    store.put("greeting", "hello")
    visit.row("greeting")
    visit.sees("hello", at=".key pre")
    cluster.members[0].stop()
    visit.sees("The server is not responding.")
    cluster.members[0].start()
    cluster.members[0].wait_for_log("ready to serve client requests")
    visit.page.get_by_text("The server is not responding.").wait_for(state="hidden")
    store.put("greeting", "again")
    visit.sees("again", at=".key pre")


def test_a_user_sees_what_their_roles_allow_and_signs_in_again_when_a_token_is_gone(
    browser: browsers.Browser,
) -> None:
    with ClusterProcess(KVSTORED, flags=["--enable-ui", "--bcrypt-cost=4"]) as cluster:
        with Client(cluster.endpoints[0]) as store:
            store.put("app/colour", "blue")
            store.put("secret/colour", "red")
            store.put("motd", "welcome")
        for path, body in USERS:
            _call(cluster.endpoints[0], path, body)
        context = browser.new_context()
        visit = Visit(context, f"http://{cluster.endpoints[0]}/ui/")
        _sign_in(visit, "wrong")
        visit.sees("Incorrect user name or password.")
        _sign_in(visit, "annpw")
        visit.row("colour")
        visit.sees("blue", at=".key pre")
        assert visit.page.get_by_text("secret").count() == 0
        visit.page.get_by_label("Search keys").fill("o")
        visit.sees("2 matches in 2 keys")
        visit.page.get_by_role("link", name="motd").click()
        visit.sees("welcome", at=".key pre")
        visit.page.keyboard.press("e")
        assert visit.page.locator(".key").get_by_role("button", name=WRITES).count() == 0
        visit.sees("read-only")
        visit.page.get_by_role("link", name="app/colour").click()
        visit.page.get_by_role("button", name="Edit").wait_for()
        visit.page.get_by_role("link", name="Access").click()
        visit.sees("read and write app/…", at="table")
        visit.page.get_by_role("link", name="Keys").click()
        cluster.members[0].stop()  # which invalidates its tokens
        cluster.members[0].start()
        visit.sees("Your session has expired.")
        _sign_in(visit, "annpw")
        visit.sees("blue", at=".key pre")
        visit.page.get_by_role("button", name="Sign out").click()
        visit.sees("This cluster requires authentication.")
        assert visit.errors == []
        context.close()


def _watchers(url: str) -> int:
    with urllib.request.urlopen(url.replace("/ui/", "/metrics")) as page:
        lines = page.read().decode().splitlines()
    (found,) = [line for line in lines if line.startswith("etcd_debugging_mvcc_watcher_total ")]
    return int(float(found.split()[1]))


def _call(endpoint: str, path: str, body: dict[str, object]) -> None:
    urllib.request.urlopen(f"http://{endpoint}/v3/auth/{path}", json.dumps(body).encode()).close()


def _sign_in(visit: Visit, password: str) -> None:
    visit.page.get_by_label("Name", exact=True).fill("ann")
    visit.page.get_by_label("Password").fill(password)
    visit.page.get_by_role("button", name="Sign in").click()
