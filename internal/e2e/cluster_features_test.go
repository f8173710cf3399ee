package e2e_test

import (
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// Each feature is used through a follower, and checked through a follower of the next leader.
func TestFeaturesOutlastAChangeOfLeader(t *testing.T) {
	t.Parallel()
	cluster := brokertest.StartCluster(t)
	for _, change := range []string{"transfer", "kill"} {
		t.Run(change, func(t *testing.T) {
			var trials []*featureTrial
			for attempt := range 5 {
				var disturbed bool
				if trials, disturbed = tryFeatures(t, cluster, change == "transfer", fmt.Sprint(change, attempt)); !disturbed || !anyFailed(trials) {
					break
				}
				t.Logf("attempt %d failed, but a further election or a slow handover may be the cause", attempt)
			}
			for _, trial := range trials {
				t.Run(trial.feature, func(t *testing.T) {
					for _, failure := range trial.failures {
						t.Error(failure)
					}
				})
			}
		})
	}
}

// clusterFeatures are the features. Each function uses its feature, and returns the check that follows the change of leader.
var clusterFeatures = map[string]func(*featureTrial) (check func()){
	"confirms":         useConfirms,
	"acknowledgements": useAcknowledgements,
	"transactions":     useTransactions,
	"dead letters":     useDeadLetters,
	"TTL":              useTTL,
	"streams":          useStreams,
	"undo":             useUndo,
	"waiting messages": useWaitingMessages,
	"backfill":         useBackfill,
	"users":            useUsers,
	"policies":         usePolicies,
	"backup":           useBackup,
	"transient queues": useTransientQueues,
	"subscriptions":    useSubscriptions,
	"amqp 0-10":        useAMQP010,
}

// tryFeatures uses all features, changes the leader and checks them. It also reports whether the machine was so busy that another
// election closed the connections, or that the handover may have timed out.
func tryFeatures(t *testing.T, cluster *brokertest.Cluster, planned bool, prefix string) (trials []*featureTrial, disturbed bool) {
	const handoverTimeout = 2 * time.Second
	cluster.Start(t)
	term := cluster.Leader(t).Status(t).Term
	checks := make(map[*featureTrial]func())
	var mu sync.Mutex
	for feature := range clusterFeatures {
		trials = append(trials, &featureTrial{TB: t, test: t, feature: feature, prefix: prefix, planned: planned})
	}
	runTrials(t, cluster, trials, func(f *featureTrial) {
		check := clusterFeatures[f.feature](f)
		mu.Lock()
		defer mu.Unlock()
		checks[f] = check
	})
	if planned {
		began := time.Now()
		cluster.Transfer(t, nil)
		disturbed = time.Since(began) >= handoverTimeout
	} else {
		cluster.Leader(t).Kill()
	}
	runTrials(t, cluster, trials, func(f *featureTrial) { checks[f]() })
	return trials, disturbed || cluster.AwaitReady(t).Status(t).Term > term+1
}

// runTrials runs one step of each trial that has not failed, all at once and through the same follower.
func runTrials(t *testing.T, cluster *brokertest.Cluster, trials []*featureTrial, step func(*featureTrial)) {
	follower, leader := cluster.Follower(t), cluster.Leader(t)
	var running sync.WaitGroup
	for _, f := range trials {
		if f.follower, f.leader = follower, leader; len(f.failures) == 0 {
			running.Go(func() { step(f) })
		}
	}
	running.Wait()
}

func anyFailed(trials []*featureTrial) bool {
	for _, f := range trials {
		if len(f.failures) > 0 {
			return true
		}
	}
	return false
}

// featureTrial is one attempt at one feature. It collects its failures instead of reporting them, so that it can be repeated.
type featureTrial struct {
	testing.TB
	test             *testing.T
	feature, prefix  string
	planned          bool // the leader hands over, and is not killed
	follower, leader *brokertest.Node
	failures         []string
}

// Name makes the names of [brokertest.Chan.Name] unique to the attempt.
func (f *featureTrial) Name() string { return f.prefix + "." + f.feature }

func (f *featureTrial) Error(args ...any) { f.failures = append(f.failures, fmt.Sprint(args...)) }

func (f *featureTrial) Errorf(format string, args ...any) { f.Error(fmt.Sprintf(format, args...)) }

func (f *featureTrial) Fatal(args ...any) {
	f.Error(args...)
	runtime.Goexit()
}

func (f *featureTrial) Fatalf(format string, args ...any) { f.Fatal(fmt.Sprintf(format, args...)) }

// connect opens a connection in confirm mode.
func (f *featureTrial) connect() *brokertest.Client {
	c := f.follower.Connect(f)
	c.ConfirmMode()
	return c
}

// request calls the management API. Names are inserted into the path.
func (f *featureTrial) request(method string, body any, path string, names ...any) {
	for i, name := range names {
		names[i] = url.PathEscape(name.(string))
	}
	check(f, f.follower.Request(method, fmt.Sprintf(path, names...), body, nil))
}

// commitBeforeKill makes a client's settlements safe, which a planned change does by itself. A purge waits for all earlier ones.
func (f *featureTrial) commitBeforeKill(c *brokertest.Client) {
	empty := filledQueue(c, "empty", nil) // also shows that the leader has read the settlements
	if !f.planned {
		_, err := c.QueuePurge(empty, false)
		c.Must(err)
	}
}

// filledQueue declares a durable queue and publishes to it with confirms.
func filledQueue(c *brokertest.Client, word string, args amqp.Table, bodies ...string) string {
	name := c.Queue(word, brokertest.QueueSpec{Durable: true, Args: args})
	for _, body := range bodies {
		c.SendConfirmed("", name, brokertest.Persistent(body))
	}
	return name
}

// wantExactly checks the whole contents of a queue.
func wantExactly(c *brokertest.Client, queue string, bodies ...string) []amqp.Delivery {
	got := c.WantBodies(queue, bodies...)
	if n := c.Ready(queue); n != 0 {
		c.T.Errorf("queue %q has %d messages after %q", queue, n, bodies)
	}
	return got
}

func deadLettersTo(queue string) amqp.Table {
	return amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}
}

// A publisher is at work while the leader changes. A planned change stores no message that it does not confirm.
func useConfirms(f *featureTrial) func() {
	before := f.connect()
	q := filledQueue(before, "q", nil)
	confirmed := make(chan int, 1)
	go func() {
		n := 0
		for ; ; n++ {
			confirm, err := before.PublishWithDeferredConfirm("", q, false, false, brokertest.Persistent("m"))
			if err != nil || !confirm.Wait() {
				break
			}
		}
		confirmed <- n
	}()
	return func() {
		n := brokertest.Await(f, "the end of the publisher", confirmed).Value
		if stored := f.connect().Ready(q); stored != n && (f.planned || stored != n+1) {
			f.Errorf("%d messages were confirmed, and %d are stored", n, stored)
		}
	}
}

func useAcknowledgements(f *featureTrial) func() {
	before := f.connect()
	q := filledQueue(before, "q", nil, "acked", "unacked", "unsent")
	before.Must(before.WantBodies(q, "acked", "unacked")[0].Ack(false))
	f.commitBeforeKill(before)
	return func() {
		got := wantExactly(f.connect(), q, "unacked", "unsent")
		if !got[0].Redelivered || f.planned && got[1].Redelivered {
			f.Errorf("redelivered: %v and %v", got[0].Redelivered, got[1].Redelivered)
		}
		if closed := brokertest.Await(f, "the end of the old connection", before.Closed).Value; f.planned && (closed == nil || closed.Code != amqp.ConnectionForced) {
			f.Errorf("the old connection was closed with %v", closed)
		}
	}
}

func useTransactions(f *featureTrial) func() {
	c := f.connect()
	in := filledQueue(c, "in", amqp.Table{"x-queue-type": "quorum"}, "acked", "requeued", "acked without a commit")
	first, second := filledQueue(c, "first", nil), filledQueue(c, "second", nil)
	tx := c.NewChannel()
	tx.Must(tx.Tx())
	got := tx.WantBodies(in, "acked", "requeued", "acked without a commit")
	tx.Must(got[0].Ack(false))
	tx.Must(got[1].Reject(true))
	tx.SendMessage("", first, brokertest.Persistent("committed"))
	tx.SendMessage("", second, brokertest.Persistent("committed"))
	tx.Must(tx.TxCommit())
	tx.Must(got[2].Ack(false))
	tx.SendMessage("", first, brokertest.Persistent("not committed"))
	tx.Ready(first) // the leader has read both
	return func() {
		c := f.connect()
		wantExactly(c, first, "committed")
		wantExactly(c, second, "committed")
		left := wantExactly(c, in, "requeued", "acked without a commit")
		if counts := fmt.Sprint(left[0].Headers["x-delivery-count"], left[1].Headers["x-delivery-count"]); counts != "1 <nil>" {
			f.Errorf("delivery counts: %s", counts)
		}
	}
}

func useDeadLetters(f *featureTrial) func() {
	c := f.connect()
	dead := filledQueue(c, "dead", nil)
	q := filledQueue(c, "q", deadLettersTo(dead), "before", "after")
	c.Must(c.Fetch(q).Reject(false))
	c.WantReady(dead, 1)
	f.commitBeforeKill(c)
	return func() {
		c := f.connect()
		c.Must(wantExactly(c, q, "after")[0].Reject(false))
		for _, letter := range wantExactly(c, dead, "before", "after") {
			if reason := letter.Headers["x-first-death-reason"]; reason != "rejected" {
				f.Errorf("%q died of %v", letter.Body, reason)
			}
		}
	}
}

// The short-lived message expires under either leader, usually the next one.
func useTTL(f *featureTrial) func() {
	c := f.connect()
	dead := filledQueue(c, "dead", nil)
	q := filledQueue(c, "q", deadLettersTo(dead))
	for _, ms := range []string{"1500", "3600000"} {
		message := brokertest.Persistent(ms)
		message.Expiration = ms
		c.SendConfirmed("", q, message)
	}
	return func() {
		c := f.connect()
		wantExactly(c, dead, "1500")
		wantExactly(c, q, "3600000")
	}
}

func useStreams(f *featureTrial) func() {
	c := f.connect()
	stream := filledQueue(c, "s", amqp.Table{"x-queue-type": "stream"})
	c.Prefetch(10)
	reader := c.NewConsumer(stream, brokertest.ConsumerSpec{Tag: "remembered"})
	for _, body := range []string{"0", "1", "2"} {
		c.SendConfirmed("", stream, brokertest.Persistent(body))
	}
	c.Must(reader.WantBodies("0", "1", "2")[1].Ack(true))
	if !f.planned {
		c.Must(c.Cancel("remembered", false)) // otherwise the place is logged a second later
	}
	f.commitBeforeKill(c)
	return func() {
		c := f.connect()
		c.Prefetch(10)
		c.SendConfirmed("", stream, brokertest.Persistent("3"))
		c.NewConsumer(stream, brokertest.ConsumerSpec{Tag: "remembered"}).WantBodies("2", "3")
		all := c.NewConsumer(stream, brokertest.ConsumerSpec{Args: amqp.Table{"x-stream-offset": "first"}})
		for i, d := range all.WantBodies("0", "1", "2", "3") {
			if offset := d.Headers["x-stream-offset"]; offset != int64(i) {
				f.Errorf("message %d has offset %v", i, offset)
			}
		}
	}
}

func useUndo(f *featureTrial) func() {
	undo := func(queue string) { f.request(http.MethodPost, map[string]any{"queue": queue}, "/api/undo/%s", "/") }
	c := f.connect()
	deleted, purged := filledQueue(c, "deleted", nil, "1", "2"), filledQueue(c, "purged", nil, "3", "4")
	_, err := c.QueueDelete(deleted, false, false, false)
	c.Must(err)
	undo(deleted)
	_, err = c.QueuePurge(purged, false)
	c.Must(err)
	return func() {
		c := f.connect()
		wantExactly(c, deleted, "1", "2")
		wantExactly(c, purged)
		undo(purged)
		wantExactly(c, purged, "3", "4")
	}
}

func useWaitingMessages(f *featureTrial) func() {
	c := f.connect()
	q := filledQueue(c, "q", nil)
	change := func(verb string, body map[string]any) {
		f.request(http.MethodPost, body, "/api/queues/%s/%s/waiting/%s", "/", q, verb)
	}
	for _, id := range []string{"cancelled", "released", "later"} {
		m := brokertest.Persistent(id)
		m.MessageId, m.Headers = id, amqp.Table{"x-opt-delivery-delay": time.Hour.Milliseconds()}
		c.SendConfirmed("", q, m)
	}
	change("cancel", map[string]any{"message_ids": []string{"cancelled"}})
	change("release", map[string]any{"message_ids": []string{"released"}})
	return func() {
		c := f.connect()
		wantExactly(c, q, "released")
		change("release", map[string]any{"all": true})
		wantExactly(c, q, "later")
	}
}

func useBackfill(f *featureTrial) func() {
	c := f.connect()
	exchange := c.Exchange("x", "fanout", brokertest.ExchangeSpec{Durable: true})
	backfilled := func(c *brokertest.Client, word string) string {
		q := filledQueue(c, word, amqp.Table{"x-backfill-from": "first"})
		c.Bind(q, "", exchange, nil)
		return q
	}
	c.Bind(filledQueue(c, "original", nil), "", exchange, nil)
	c.SendConfirmed(exchange, "", brokertest.Persistent("1"))
	early := backfilled(c, "early")
	c.SendConfirmed(exchange, "", brokertest.Persistent("2"))
	return func() {
		c := f.connect()
		c.SendConfirmed(exchange, "", brokertest.Persistent("3"))
		wantExactly(c, early, "1", "2", "3")
		wantExactly(c, backfilled(c, "late"), "1", "2", "3")
	}
}

func useUsers(f *featureTrial) func() {
	kept, deleted := f.Name()+".kept", f.Name()+".deleted"
	for _, user := range []string{kept, deleted} {
		f.request(http.MethodPut, map[string]any{"password": "secret", "tags": ""}, "/api/users/%s", user)
		f.request(http.MethodPut, map[string]any{"configure": "allowed$", "write": "", "read": ""}, "/api/permissions/%s/%s", "/", user)
		f.follower.As(user, "secret", "/").Connect(f).Disconnect()
	}
	f.request(http.MethodDelete, nil, "/api/users/%s", deleted)
	return func() {
		c := f.follower.As(kept, "secret", "/").Connect(f)
		c.Queue("allowed", brokertest.QueueSpec{Durable: true})
		_, err := c.QueueDeclare("forbidden", true, false, false, false, nil)
		brokertest.WantError(f, err, amqp.AccessRefused, "ACCESS_REFUSED - configure access to queue 'forbidden' in vhost '/' refused for user '"+kept+"'")
		f.follower.As(deleted, "secret", "/").WantNoLogin(f)
	}
}

func usePolicies(f *featureTrial) func() {
	policy := map[string]any{"pattern": "^" + f.Name(), "definition": map[string]any{"max-length": 2}}
	f.request(http.MethodPut, policy, "/api/policies/%s/%s", "/", f.Name())
	old := filledQueue(f.connect(), "old", nil, "1", "2", "3")
	return func() {
		c := f.connect()
		c.SendConfirmed("", old, brokertest.Persistent("4"))
		wantExactly(c, old, "3", "4")
		wantExactly(c, filledQueue(c, "new", nil, "1", "2", "3"), "2", "3")
	}
}

// A follower's backup is of its own folder, and opens as a single node.
func useBackup(f *featureTrial) func() {
	backup := func() string {
		want, err := f.leader.TryStatus()
		check(f, err)
		brokertest.Eventually(f, "the follower to catch up", func() bool {
			got, _ := f.follower.TryStatus()
			return got.Committed >= want.Committed
		})
		to := filepath.Join(f.TempDir(), "backup")
		if got := brokertest.Run(f.test, "backup", to, "--data", f.follower.Dir); got.Code != 0 {
			f.Fatalf("backup: %+v", got)
		}
		return to
	}
	restore := func(from string) *brokertest.Client {
		to := filepath.Join(f.TempDir(), "restored")
		if got := brokertest.Run(f.test, "restore", from, "--data", to); got.Code != 0 {
			f.Fatalf("restore: %+v", got)
		}
		return brokertest.Start(f.test, to).Connect(f)
	}
	q := filledQueue(f.connect(), "q", nil, "before")
	earlier := backup()
	return func() {
		f.connect().SendConfirmed("", q, brokertest.Persistent("after"))
		wantExactly(restore(backup()), q, "before", "after")
		wantExactly(restore(earlier), q, "before")
	}
}

func useTransientQueues(f *featureTrial) func() {
	c := f.connect()
	transient := c.Queue("transient", brokertest.QueueSpec{})
	autoDelete := c.Queue("auto-delete", brokertest.QueueSpec{Durable: true, AutoDelete: true})
	c.NewConsumer(autoDelete, brokertest.ConsumerSpec{})
	mixed := filledQueue(c, "mixed", nil)
	c.SendConfirmed("", mixed, amqp.Publishing{Body: []byte("transient")})
	c.SendConfirmed("", mixed, brokertest.Persistent("persistent"))
	return func() {
		c := f.connect()
		wantExactly(c, mixed, "transient", "persistent")
		wantExactly(c, autoDelete)
		_, err := c.QueueDeclarePassive(transient, false, false, false, false, nil)
		brokertest.WantError(f, err, amqp.NotFound, "NOT_FOUND - no queue '"+transient+"' in vhost '/'")
	}
}
