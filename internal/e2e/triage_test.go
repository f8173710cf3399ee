package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// incident is a broker whose queue dead has the letters a0 to a3 from queue a, and b0 to b3 from b. The odd ones have the header odd.
type incident struct {
	*brokertest.Broker
	t *testing.T
	c *brokertest.Client
}

var incidentFlags = []string{"--http", "127.0.0.1:0", "--retain-bytes", "2MiB"}

func newIncident(t *testing.T) *incident { return newIncidentAfter(t, func(*incident) {}) }

// newIncidentAfter calls prepare before the first publish. A user sees no history from before their permissions.
func newIncidentAfter(t *testing.T, prepare func(*incident)) *incident {
	t.Parallel()
	in := &incident{Broker: brokertest.Start(t, t.TempDir(), incidentFlags...), t: t}
	in.c = in.ConnectWith(t, amqp.Config{Properties: amqp.Table{"connection_name": "shop"}})
	in.Operate(t, "queue", "declare", "dead")
	prepare(in)
	in.c.ConfirmMode()
	for i, queue := range []string{"a", "b"} {
		_, err := in.c.QueueDeclare(queue, true, false, false, false, amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
		check(t, err)
		for n := range 4 {
			m := brokertest.Persistent(fmt.Sprint(queue, n))
			m.Headers = amqp.Table{"odd": n%2 == 1, "BCC": []any{"hidden-key"}}
			in.c.SendConfirmed("", queue, m)
			check(t, in.c.Fetch(queue).Reject(false))
		}
		in.c.WantReady("dead", 4*(i+1))
	}
	return in
}

// run runs a command, whose output must match a pattern. It returns the pattern's last group.
func (in *incident) run(line, pattern string) string {
	in.t.Helper()
	if !strings.Contains(line, "--url") && !strings.Contains(line, "--data") {
		line += " --data " + in.Dir
	}
	out := brokertest.Run(in.t, strings.Fields(line)...)
	found := regexp.MustCompile("(?s)" + pattern).FindStringSubmatch(out.Stdout + out.Stderr)
	if found == nil {
		in.t.Fatalf("%s: want %s, got\n%s%s", line, pattern, out.Stdout, out.Stderr)
	}
	return found[len(found)-1]
}

// user adds a user with all permissions, and returns the flag that logs in.
func (in *incident) user(name, tag string) string {
	in.run("rabbitmqctl add_user "+name+" secret", "")
	in.run("rabbitmqctl set_user_tags "+name+" "+tag, "")
	in.run("rabbitmqctl set_permissions "+name+" .* .* .*", "")
	return in.as(name)
}

// as returns the flag that runs a command as a user.
func (in *incident) as(name string) string {
	return " --url http://" + name + ":secret@" + strings.TrimPrefix(in.Announced(in.t, "^management API"), "http://")
}

func (in *incident) killAndLoseIndex() {
	in.Kill()
	check(in.t, os.RemoveAll(filepath.Join(in.Dir, "index")))
	in.Broker = brokertest.Start(in.t, in.Dir, incidentFlags...)
	in.c = in.Connect(in.t)
}

const undoRecord = `.*millrace undo (\d+)`

func TestEachRetryAndDiscardIsUndoneByItself(t *testing.T) {
	in := newIncident(t)
	as := in.user("ops", "management")
	in.run("queue groups dead --header odd"+as, `a +rejected +false +2 .*b +rejected +true +2 `)
	retry := in.run("queue retry dead --source a --header odd --value true --yes"+as, `2 messages retried`+undoRecord)
	record := in.run("queue messages dead --text b0"+as, `record (\d+)`)
	in.run("queue retry dead --record "+record+` --edit {"properties":{"user_id":"guest"}} --yes`+as, "user_id property")
	in.run("queue retry dead --record "+record+" --body-file "+writeTestFile(t, "body", "fixed")+" --yes"+as, `1 message retried`)
	in.run("queue discard dead --source a --yes"+as, `2 messages discarded`)
	in.run("queue discard dead --selector odd --yes"+as, `2 messages discarded`)
	in.run("queue download dead"+as, `"payload":"b2"}\n1 message downloaded`)
	first := in.run("audit", `ops.*queue.retry.*2 messages to a.*queue.retry.*queue.discard.*?record (\d+).*queue.discard.*queue.download`)

	in.killAndLoseIndex()
	as = in.user("next", "management")
	in.run("undo --queue dead --yes "+retry+as, "2 messages restored.*2 moved messages taken back")
	in.run("undo --queue dead --yes "+first+as, "discard from.*2 messages restored")
	in.run("undo --queue dead --yes "+first+as, "already undone")
	in.c.WantBodies("dead", "a0", "a1", "a2", "a3", "b2")
	in.c.WantBodies("a")
	if d := in.c.WantBodies("b", "fixed")[0]; d.Headers["odd"] != false || d.Headers["BCC"] != nil {
		t.Errorf("the edited message has the headers %v", d.Headers)
	}
}

func TestActionTouchesOnlyTheMessagesThatItShowed(t *testing.T) {
	in := newIncident(t)
	record, next := in.run("queue messages dead", `record (\d+)`), in.run("queue messages dead -n 7", `--from (\d+)`)
	in.run("queue messages dead --from "+next, `^record [^\n]*\n[^\n]*\n  b3\n$`)
	in.run("queue messages dead --text hidden-key", "No message matches")
	upTo := in.run("queue discard dead", `8 messages would be discarded\n.*To apply: [^\n]*(--up-to \d+ --yes)`)
	in.run("queue retry dead", `^SOURCE +CAUSE +MESSAGES +FIRST +LAST\n`)
	check(t, in.c.Fetch("dead").Ack(false))
	unacked := in.c.Fetch("dead")
	in.c.SendConfirmed("", "dead", brokertest.Persistent("late"))
	in.run("queue retry dead --yes --record "+record, "0 messages retried\n1 message skipped: already consumed")
	in.run("queue discard dead "+upTo, "6 messages discarded\n1 message skipped")
	in.run("queue retry dead --yes", "1 message left in place")
	check(t, unacked.Reject(true))
	in.c.WantBodies("dead", "a1", "late")

	ops := in.user("ops", "management")
	purge := in.run("queue publish a x", "") + in.run("queue purge a", "") + in.run("undo --queue a --kind purge", `record (\d+)`)
	in.run("undo --queue a --yes "+purge+in.user("newcomer", "management"), "no such loss that you may undo")
	in.run("undo --queue a --yes "+purge+ops, "1 message restored")
}

func TestPublisherIsShownToThoseWhoMaySeeItsConnection(t *testing.T) {
	var watcher, tenant string
	in := newIncidentAfter(t, func(in *incident) {
		watcher, tenant = in.user("watcher", "monitoring"), in.user("tenant", "management")
	})
	const published = `Published by user guest, connection .?shop 127\.0\.0\.1:\d+`
	explain := "log explain " + in.run("queue messages dead", `record (\d+)`)
	in.run(explain+watcher, published)
	in.run(explain+tenant, `bytes\nRepublished.*tag monitoring`)
	in.run("queue publish a own"+tenant, "")
	for _, name := range []string{"guest", "shop"} {
		in.run("log search --publisher "+name+watcher, "Found 16 ")
	}
	in.run("log search --publisher 127.0.0.1"+watcher, "Found 17 ")
	in.run("log search --publisher 127.0.0.1"+tenant, "Found 1 ")
	in.killAndLoseIndex()
	in.run(explain, published)
}

func TestDeletedExchangeAndBindingComeBackWithTheirMessages(t *testing.T) {
	in := newIncident(t)
	in.c.SendConfirmed("amq.fanout", "k", brokertest.Persistent("too early"))
	check(t, in.c.ExchangeDeclare("shop", "direct", true, false, false, false, nil))
	check(t, in.c.ExchangeBind("shop", "", "amq.fanout", false, nil))
	in.c.Bind("a", "k", "shop", nil)
	in.c.Bind("b", "other", "shop", nil)
	undoAndRescue := func(undo, want, body string) {
		in.c.ConfirmMode()
		in.c.SendConfirmed("amq.fanout", "k", brokertest.Persistent(body))
		in.run(in.run(undo+" --yes", want+`.*millrace (rescue [^\n]*)`)+" --yes", `1 message rescued into queue "a"`)
		in.killAndLoseIndex()
	}
	check(t, in.c.QueueUnbind("a", "k", "shop", nil))
	undoAndRescue("undo "+in.run("undo --exchange shop", `binding from exchange "shop" \(record (\d+)`), `to queue "a" with key "k" restored`, "unbound")
	in.run("audit", `guest.*unbind.*shop.*to queue a`)
	in.run("undo --exchange shop", "no deletion")

	check(t, in.c.ExchangeDelete("shop", false, false))
	in.run("queue delete b", "")
	in.run("queue declare b"+in.user("other", "management"), "")
	undoAndRescue("undo --exchange shop", `exchange "shop" redeclared(?:.*?binding from.*? restored){2}.*1 binding skipped.*another user`, "deleted")
	in.c.Send("shop", "k", "after")
	in.c.WantBodies("a", "unbound", "deleted", "after")
}

func TestRetryOfLettersThatAreOlderThanTheHistoryCanBeUndone(t *testing.T) {
	in := newIncident(t)
	for range 30 {
		in.c.SendConfirmed("amq.direct", "none", brokertest.Persistent(strings.Repeat("x", 200_000)))
	}
	in.Broker = in.Restart(t, incidentFlags...)
	retry := in.run("queue retry dead --yes", "8 messages retried"+undoRecord)
	in.Broker = in.Restart(t, incidentFlags...)
	in.run("undo --yes "+retry, "8 messages restored")
}

func TestTriageOfTransientAndLastValueQueues(t *testing.T) {
	in := newIncident(t)
	as := in.user("ops", "management")
	_, err := in.c.QueueDeclare("transient", false, false, false, false, nil)
	check(t, err)
	in.c.SendConfirmed("", "transient", amqp.Publishing{Body: []byte("kept")})
	in.run("queue discard transient --yes"+as, "1 message discarded")
	in.run("undo --queue transient --yes"+as, "discard from")
	in.c.WantBodies("transient", "kept")

	in.run("queue delete a", "")
	in.run("queue delete b", "")
	in.run("queue declare a --argument x-last-value-key=odd", "")
	for _, odd := range []bool{false, true} {
		in.c.SendConfirmed("", "a", amqp.Publishing{Headers: amqp.Table{"odd": odd}, Body: []byte("newer")})
	}
	in.run("queue retry dead"+as, "newer last values.*no source queue.*0 messages would be retried")
	in.run("queue retry dead --yes"+as, "^0 messages retried\n4 messages left in place: the queue has newer.*4 messages left in place: there is no source")

	check(t, in.c.Fetch("a").Ack(false))
	in.c.WantReady("a", 1)
	first := in.run("log cat --queue dead --body a0 --json", `"lsn":(\d+)`)
	in.run("queue retry dead --record "+first+` --edit {"properties":{"headers":{"odd":true}}} --yes`+as, "1 message left in place")
	in.run("queue retry dead"+as, "2 messages would be retried")
	in.run("queue retry dead --yes"+as, "2 messages left in place: the queue has newer.*4 messages left in place")
	in.c.WantBodies("a", "newer", "a2")
}
