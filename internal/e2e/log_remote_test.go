package e2e_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// startWithPayroll starts a broker whose user clerk may read the queues billing*, but not payroll. Both have the message "invoice",
// and billing's dead letters go to payroll.
func startWithPayroll(t *testing.T) (b *brokertest.Broker, c *brokertest.Client, address string) {
	b = brokertest.Start(t, t.TempDir(), "--http", "127.0.0.1:0")
	add := exec.Command(brokertest.Binary(t), "user", "add", "clerk", "--tags", "management", "--data", b.Dir)
	add.Stdin = strings.NewReader("secret\n")
	if out, err := add.CombinedOutput(); err != nil {
		t.Fatalf("user add: %v\n%s", err, out)
	}
	b.Operate(t, "permission", "set", "clerk", "", "", "^billing")
	c = b.Connect(t)
	c.ConfirmMode()
	for _, name := range []string{"billing", "payroll"} {
		_, err := c.QueueDeclare(name, true, false, false, false, amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "payroll"})
		c.Must(err)
		c.Must(c.QueueBind(name, "both", "amq.direct", false, nil))
	}
	c.SendConfirmed("amq.direct", "both", amqp.Publishing{
		DeliveryMode: 2, MessageId: "i-1", Body: []byte(`{"invoice":4711}`), Headers: amqp.Table{"BCC": []any{"payroll"}},
	})
	c.SendConfirmed("", "payroll", amqp.Publishing{DeliveryMode: 2, MessageId: "s-1", Body: []byte(`{"salary":4711}`)})
	return b, c, b.Announced(t, "^management API")
}

func startTail(t *testing.T, url string, flags ...string) *proc.Process {
	return brokertest.StartProcess(t, exec.Command(brokertest.Binary(t), append([]string{"log", "tail", "-f", "--url", url}, flags...)...))
}

func awaitTail(t *testing.T, tail *proc.Process, text string) {
	t.Helper()
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, text+" in the tail", func() bool {
		if !tail.Running() {
			t.Fatalf("the tail has ended:\n%s", tail.Output.String())
		}
		return strings.Contains(tail.Output.String(), text)
	})
}

func TestRemoteLogShowsOnlyWhatTheUserMayRead(t *testing.T) {
	t.Parallel()
	_, c, address := startWithPayroll(t)
	clerk, archive := "http://clerk:secret@"+address, filepath.Join(t.TempDir(), "archive")
	c.Must(c.Fetch("billing").Reject(false))
	c.WantReady("payroll", 3)
	for line, want := range map[string]string{
		"log cat": "invoice", "log cat -o hex": "invoice", "log tail --json": "invoice", "log search 4711": "--url http://clerk@",
		"log search --selector body.invoice=4711": "message_id: i-1",
		"log search 4711 --header BCC":            "No match in 1 message",
		"log search 4711 --key payroll":           "No match",
		"log explain --message-id i-1 --follow":   "not a message of a queue that you may read",
		"log explain --message-id i-1 --json":     `"queues":["billing"]`,
		"log explain --message-id s-1":            "not found",
		"log explain 1":                           "not a message of a queue that you may read",
		"log cat --queue payrol":                  "no queue",
		"log cat --where true":                    "use --selector",
		"log export -o - --held --queue payrol":   "no queue",
		"log export -o " + archive:                "1 message",
		"replay --to-queue billing --yes":         "ACCESS_REFUSED",
		"audit":                                   "Not administrator",
	} {
		got := brokertest.Run(t, append(strings.Fields(line), "--url", clerk)...)
		has := func(text string) bool { return strings.Contains(got.Stdout+got.Stderr, text) }
		if !has(want) || slices.ContainsFunc([]string{"payroll", "salary", "secret", "--force"}, has) {
			t.Errorf("%s: want %q and nothing of others, got %+v", line, want, got)
		}
	}
	if got := brokertest.Run(t, "replay", "--archive", archive, "--dry-run", "--header", "BCC"); !strings.Contains(got.Stdout, "0 messages") {
		t.Errorf("the archive has the BCC header: %+v", got)
	}
	for _, query := range []string{"export?output=" + archive + "2", "cat?data=" + t.TempDir(), "cat?url=http://" + address, "cat?queue-ids=5", "verify", "import"} {
		response := apitest.Guest.Do(t, "GET", "http://"+address+"/api/log-commands/"+query, nil)
		if response.StatusCode != http.StatusBadRequest && response.StatusCode != http.StatusNotFound {
			t.Errorf("%s: %s", query, response.Status)
		}
	}
	brokertest.Run(t, "log", "import", archive, "--url", "http://clerk:wrong@"+address).WantRefusal(t, 1, "Login failed")
}

func TestRemoteTailFollowsNewQueuesUntilThePermissionIsWithdrawn(t *testing.T) {
	t.Parallel()
	for name, withdraw := range map[string][]string{
		"queue": {"permission", "set", "clerk", "", "", "^$"},
		"vhost": {"permission", "clear", "clerk"},
		"user":  {"user", "delete", "clerk"},
	} {
		t.Run(name, func(t *testing.T) {
			b, c, address := startWithPayroll(t)
			tail := startTail(t, "http://clerk:secret@"+address)
			awaitTail(t, tail, "invoice")
			for _, queue := range []string{"payroll2", "billing2"} {
				c.Declare(queue, brokertest.QueueSpec{Durable: true})
				c.SendConfirmed("", queue, brokertest.Persistent("first of "+queue))
			}
			awaitTail(t, tail, "first of billing2")
			b.Operate(t, withdraw...)
			c.SendConfirmed("", "billing", brokertest.Persistent("too late"))
			code := tail.Wait(brokertest.Timeout)
			if out := tail.Output.String(); code != 1 || !strings.Contains(out, "permission") || strings.Contains(out, "too late") || strings.Contains(out, "payroll") {
				t.Errorf("exit code %d:\n%s", code, out)
			}
		})
	}
}

func TestRemoteOutputWithoutItsEndIsAFailure(t *testing.T) {
	t.Parallel()
	_, c, address := startWithPayroll(t)
	proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: address}) }}
	proxy.ModifyResponse = func(r *http.Response) error {
		if r.StatusCode == http.StatusSwitchingProtocols {
			return nil
		}
		defer r.Body.Close()
		body, err := io.ReadAll(r.Body)
		body, _, _ = bytes.Cut(body, []byte(`{"end"`))
		r.Body = io.NopCloser(bytes.NewReader(body))
		return err
	}
	cutting := httptest.NewServer(proxy)
	defer cutting.Close()
	archive := filepath.Join(t.TempDir(), "archive")
	for _, line := range []string{"log export -o " + archive, "log cat", "log search 4711", "replay --flat-out --yes"} {
		if got := brokertest.Run(t, append(strings.Fields(line), "--url", cutting.URL)...); got.Code != 1 || !strings.Contains(got.Stderr, "incomplete") {
			t.Errorf("%s: %+v", line, got)
		}
	}
	if _, err := os.Stat(archive); err == nil {
		t.Error("the export has left a file")
	}
	c.WantReady("billing", 1)
}

func TestReplayNeedsOnlyAMappedHTTPSPort(t *testing.T) {
	t.Parallel()
	authority, address := brokertest.NewAuthority(t), brokertest.FreeAddress(t, "127.0.0.1")
	c := brokertest.Start(t, t.TempDir(), authority.ServerFlags(t, "--https", address)...).Connect(t)
	c.ConfirmMode()
	body := strings.Repeat("large ", 50_000)
	c.SendConfirmed("", c.Declare("q", brokertest.QueueSpec{Durable: true}), brokertest.Persistent(body))
	ca := authority.Write(t, "ca.pem", "CERTIFICATE", authority.Certificate.Raw)
	mapped := "https://" + brokertest.StartProxy(t, address).Address
	brokertest.Run(t, "log", "tail", "--url", mapped).WantRefusal(t, 1, "MILLRACE_CA_FILE")
	search := exec.Command(brokertest.Binary(t), "log", "search", "large", "--url", mapped)
	search.Env = append(os.Environ(), "MILLRACE_CA_FILE="+ca)
	if out, err := search.CombinedOutput(); err != nil || !bytes.Contains(out, []byte("Found 1 message")) {
		t.Errorf("search: %v\n%s", err, out)
	}
	run(t, "replay", "--yes", "--url", mapped, "--tls-ca", ca)
	c.WantBodies("q", body, body)
}

// timedOrder is a message with the body {"order":N}. Times have a fixed width, so they sort as text.
type timedOrder struct {
	time   string
	number int
}

// readOrders returns the messages in JSON lines. It checks that no search has found more messages than it has searched.
func readOrders(t *testing.T, lines string) (orders []timedOrder) {
	t.Helper()
	for text := range strings.Lines(lines) {
		var line struct {
			Kind, Time, Body string
			Found, Searched  int
		}
		check(t, json.Unmarshal([]byte(text), &line))
		if line.Searched < line.Found {
			t.Errorf("more found than searched: %s", text)
		}
		if line.Kind == "publish" {
			var body struct{ Order int }
			check(t, json.Unmarshal([]byte(line.Body), &body))
			orders = append(orders, timedOrder{line.Time, body.Order})
		}
	}
	return orders
}

// wantNewestOrders checks that JSON lines have the first n messages of all. Messages with the same time may be in any order.
func wantNewestOrders(t *testing.T, lines string, all []timedOrder, n int) {
	t.Helper()
	got := readOrders(t, lines)
	ok := len(got) == n
	for i, o := range got {
		ok = ok && o.time == all[i].time && slices.Contains(all, o) && !slices.Contains(got[:i], o)
	}
	if !ok {
		t.Errorf("want the first %d of %v:\n%s", n, all, lines)
	}
}

func TestRemoteLogReachesEveryGroupThroughAnyNode(t *testing.T) {
	t.Parallel()
	const count = 2
	cluster := brokertest.StartGroups(t, 3, count, "--cluster-election-timeout", "2s")
	addGroupHosts(t, cluster.Nodes[0], count)
	leader := cluster.Node(cluster.AwaitGroups(t, count)[1].Leader)
	node := cluster.Others(leader)[0]
	store := func(i int) {
		brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "a confirm", func() bool {
			return enterHost(t, node, "guest", hostOfGroup(i%count)).store(fmt.Sprintf(`{"order":%d}`, i)) == nil
		})
	}
	for i := range 4 {
		store(i)
		time.Sleep(10 * time.Millisecond) // pause: the groups' times should alternate
	}
	remote := func(args ...string) string {
		t.Helper()
		got := brokertest.Run(t, append(args, "--url", node.API)...)
		if got.Code != 0 {
			t.Fatalf("%q: %+v", args, got)
		}
		return got.Stdout
	}
	// Groups are merged by the times in their logs. Their leaders' clocks differ a little, so that may not be the order of the confirms.
	all := readOrders(t, remote("log", "search", "order", "--json"))
	if len(all) != 4 || !slices.IsSortedFunc(all, func(a, b timedOrder) int { return strings.Compare(b.time, a.time) }) {
		t.Fatalf("search: %v", all)
	}
	wantNewestOrders(t, remote("log", "search", "order", "--queue", "q", "--json", "--limit", "3"), all, 3)
	wantNewestOrders(t, apitest.Guest.Must(t, "GET", node.API+"/api/search?limit=3&selector=body.order%3E%3D0", nil), all, 3)
	hint := strings.Fields(strings.Split(remote("log", "search", "order"), "'")[1])
	if got := brokertest.Run(t, hint[1:]...); !strings.Contains(got.Stdout, hostOfGroup(all[0].number%count)) {
		t.Errorf("%q: %+v", hint, got)
	}
	if out := remote("log", "export", "-o", filepath.Join(t.TempDir(), "archive")); !strings.Contains(out, "4 messages") {
		t.Errorf("export: %s", out)
	}

	tail := startTail(t, node.API, "--kind", "publish", "--json")
	awaitTail(t, tail, `\":2}`)
	awaitTail(t, tail, `\":3}`)
	remote("replay", "--selector", "body.order = 1")
	leader.Kill()
	for i := 4; i < 6; i++ {
		store(i)
		awaitTail(t, tail, fmt.Sprintf(`\":%d}`, i))
	}
	code := tail.Stop(brokertest.Timeout)
	var seen []int
	records := regexp.MustCompile(`(?m)^\{.*\n`).FindAllString(tail.Output.String(), -1) // without the warnings
	for _, o := range readOrders(t, strings.Join(records, "")) {
		seen = append(seen, o.number)
	}
	slices.Sort(seen)
	if want := []int{0, 1, 1, 2, 3, 4}; code != 0 || !slices.Equal(seen[:min(len(seen), len(want))], want) { // store may have repeated the later ones
		t.Errorf("exit code %d:\n%s", code, tail.Output.String())
	}
}
