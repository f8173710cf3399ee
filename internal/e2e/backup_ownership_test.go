//go:build linux

package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

const (
	ownedRound  = 400 // messages in each step; more than a stream may keep on the disks
	ownedSecret = 7   // the message that the copy erases
)

func TestABrokerChangesOnlyItsOwnLineInAFolder(t *testing.T) {
	t.Parallel()
	testOwnership(t, newBackedUp(t))
}

func TestABrokerChangesOnlyItsOwnLineInSeaweedFS(t *testing.T) {
	for _, versioned := range []bool{false, true} {
		t.Run(fmt.Sprint("versioned=", versioned), func(t *testing.T) {
			store, b := startSeaweedFS(t)
			if versioned {
				check(t, store.EnableVersioning(t.Context()))
			}
			testOwnership(t, b)
		})
	}
}

// testOwnership takes a node and a cluster through an absent target, a restored copy and a take-over. Each has its own target in b.bucket.
func testOwnership(t *testing.T, b *backedUp) {
	for name, shape := range map[string]struct{ nodes, groups int }{"node": {1, 1}, "cluster": {3, 2}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			original := newInstallation(t, shape.nodes, shape.groups, b.bucket+"/"+name, b.keys)
			original.start("--backup-to", original.target)
			original.declare()
			original.publishRound()
			original.awaitBackedUp()

			loseAndRegainTheTarget(original)
			restored := eraseOnACopy(original)
			takeOver(restored, original)
			wantFenced(original)

			t.Log("a restore needs no --line now, and has the copy's messages")
			original.rehearse().wantMessages(0, restored.end, ownedSecret)
			run(t, "restore", original.target, "--key-file", original.keys, "--verify")
		})
	}
}

func loseAndRegainTheTarget(s *installation) {
	t := s.t
	t.Log("the target is absent")
	bringBack := s.hideTarget()
	s.awaitAttention("the target is absent")
	cold := s.coldCounts()
	wantAllKept := func() {
		s.publishRound()
		s.awaitRefusedUploads("the target is absent")
		if now := s.coldCounts(); !slices.Equal(now, cold) {
			t.Fatalf("the cold parts have grown from %v to %v messages without a target", cold, now)
		}
		for group, first := range cold {
			s.wantIn(group, coldEvents.name, first, s.end)
		}
	}
	wantAllKept()
	if s.cluster != nil {
		t.Log("a node that has never led takes over")
		s.leadWithANewNode()
		wantAllKept()
	}

	t.Log("the target returns")
	bringBack()
	s.awaitBackedUp()
	s.wantMessages(0, s.end)
}

func eraseOnACopy(original *installation) (restored *installation) {
	t := original.t
	t.Log("a restored copy with the same settings erases a cold message")
	restored = original.restore(original.nodes)
	restored.start("--backup-to", restored.target)
	if restored.line() == original.line() {
		t.Fatalf("the copy writes the original's line %s", original.line())
	}
	coldBefore := objectsIn(t, original.target, "cold/")
	if got := restored.run("erase", "--message-id", fmt.Sprint("m-", ownedSecret), "--yes", "--wait", "1s"); got.Code != 1 {
		t.Fatalf("the erasure cannot finish, but: %+v", got)
	}
	restored.await("the erasure to wait for a take-over", 1, []string{"target take-over"}, "erase", "--status")
	restored.wantMessages(0, restored.end, ownedSecret)
	restored.awaitBackedUp()

	t.Log("the original and its line keep everything")
	coldAfter := objectsIn(t, original.target, "cold/")
	maps.DeleteFunc(coldAfter, func(name string, _ uint32) bool { // the original may have finished another upload
		_, existed := coldBefore[name]
		return !existed
	})
	wantSameObjects(t, coldBefore, coldAfter)
	original.wantMessages(0, original.end)
	rehearsal := original.rehearse("--line", original.line())
	rehearsal.wantMessages(0, original.end)
	rehearsal.kill()
	brokertest.Run(t, "restore", original.target, "--key-file", original.keys, "--data", filepath.Join(t.TempDir(), "data")).
		WantRefusal(t, 1, "--line", original.line(), restored.line())
	return restored
}

func takeOver(restored, original *installation) {
	t := restored.t
	t.Log("the copy takes over, and its erasure finishes")
	args := []string{"target", "take-over", restored.target, "--key-file", restored.keys, "--line", restored.line()}
	if restored.usesS3() { // the refusal takes up to 10 s, which the quick rows save
		brokertest.Run(t, args...).WantRefusal(t, 1, "is running", "--force")
	}
	run(t, append(args, "--force")...)
	restored.await("the end of the erasure", 0, nil, "erase", "--status")
	restored.wantMessages(0, restored.end, ownedSecret)
	restored.awaitBackedUp()
	restored.kill() // so any later change of the target is the original's
	original.awaitAttention("is fenced")
}

func wantFenced(s *installation) {
	s.t.Log("the original changes nothing, also after a kill")
	before := objectsIn(s.t, s.target, "")
	s.publishRound()
	s.awaitRefusedUploads("is fenced")
	s.kill()
	s.start("--backup-to", s.target)
	s.publishRound()
	s.awaitRefusedUploads("is fenced")
	s.stop()
	wantSameObjects(s.t, before, objectsIn(s.t, s.target, ""))
}

// objectsIn returns the checksum of each object whose name begins with prefix.
func objectsIn(t *testing.T, location, prefix string) map[string]uint32 {
	t.Helper()
	b, err := bucket.Open(location, bucket.Config{})
	check(t, err)
	sums := map[string]uint32{}
	for object, err := range b.List(t.Context(), prefix, "") {
		check(t, err)
		data, err := b.Get(t.Context(), object.Name)
		check(t, err)
		sums[object.Name] = crc32.ChecksumIEEE(data)
	}
	return sums
}

func wantSameObjects(t *testing.T, before, after map[string]uint32) {
	t.Helper()
	if len(before) == 0 || !maps.Equal(before, after) {
		t.Fatalf("the target's objects were\n%v\nand are\n%v", before, after)
	}
}

// installation is a single node or a cluster. Each group has a virtual host, whose queue q and cold stream get the same numbered messages.
// Its methods retry after an election.
type installation struct {
	t             *testing.T
	nodes, groups int
	target, keys  string
	dir           string              // the data folder of the first node
	single        *brokertest.Broker  // nil for a cluster
	cluster       *brokertest.Cluster // nil for a single node
	end           int                 // the number of the next message
}

func newInstallation(t *testing.T, nodes, groups int, target, keys string) *installation {
	s := &installation{t: t, nodes: nodes, groups: groups, target: target, keys: keys, dir: filepath.Join(t.TempDir(), "data")}
	if groups > 1 {
		s.cluster = brokertest.NewClusterOf(t, nodes)
		s.dir = s.cluster.Nodes[0].Dir
	}
	return s
}

func (s *installation) usesS3() bool { return strings.HasPrefix(s.target, "s3://") }

func (s *installation) start(flags ...string) {
	flags = slices.Concat(flags, withoutHistory, []string{"--backup-key-file", s.keys})
	if s.cluster == nil {
		s.single = brokertest.Start(s.t, s.dir, flags...)
		return
	}
	for _, n := range s.cluster.Nodes {
		n.Flags = slices.Concat(flags, []string{"--cluster-groups", fmt.Sprint(s.groups), "--cluster-rebalance-after", "0"})
		n.Launch(s.t)
	}
	s.cluster.AwaitGroups(s.t, s.groups)
}

func (s *installation) stop() {
	if s.cluster == nil {
		s.single.Finish(s.t)
	} else {
		s.cluster.Stop(s.t)
	}
}

func (s *installation) kill() {
	if s.cluster == nil {
		s.single.Kill()
	} else {
		s.cluster.Kill()
	}
}

// restore restores the target to a new installation, and does not start that.
func (s *installation) restore(nodes int, flags ...string) *installation {
	restored := newInstallation(s.t, nodes, s.groups, s.target, s.keys)
	restored.end = s.end
	run(s.t, append([]string{"restore", s.target, "--key-file", s.keys, "--data", restored.dir}, flags...)...)
	return restored
}

// rehearse restores the target to one node that only reads it.
func (s *installation) rehearse(flags ...string) *installation {
	restored := s.restore(1, flags...)
	restored.start("--cold-from", s.target)
	return restored
}

// hideTarget puts an empty folder in the target's place, or restarts the brokers with an empty prefix. The result checks that nothing was
// written there, and brings the target back.
func (s *installation) hideTarget() (bringBack func()) {
	t, other := s.t, s.target+"-other"
	if !s.usesS3() {
		check(t, os.Rename(s.target, other))
		check(t, os.Mkdir(s.target, 0o700))
		return func() {
			check(t, os.Remove(s.target)) // fails unless it is empty
			check(t, os.Rename(other, s.target))
		}
	}
	s.stop()
	s.start("--backup-to", other)
	return func() {
		s.stop()
		if written := objectsIn(t, other, ""); len(written) > 0 {
			t.Fatalf("the absent target has got %v", written)
		}
		s.start("--backup-to", s.target)
	}
}

// leadWithANewNode replaces a node by an empty one, which can know the target only from the log, and makes that lead all groups.
func (s *installation) leadWithANewNode() {
	t, c := s.t, s.cluster
	groups := c.AwaitGroups(t, s.groups)
	fresh := c.Nodes[slices.IndexFunc(c.Nodes, func(n *brokertest.Node) bool {
		return !slices.ContainsFunc(groups, func(g api.GroupStatus) bool { return g.Leader == n.Name })
	})]
	fresh.Empty(t)
	fresh.Start(t)
	s.retry("the new node to lead", func() (err error) {
		for _, g := range c.AwaitGroups(t, s.groups) {
			if g.Leader != fresh.Name {
				refused := c.Node(g.Leader).Request(http.MethodPost, "/api/cluster/transfer", jsonObject{"node": fresh.Name, "group": g.Group}, nil)
				err = errors.Join(err, fmt.Errorf("%s has led group %d", g.Leader, g.Group), refused)
			}
		}
		return err
	})
}

// retry repeats an attempt until it succeeds, and reports the last error if it never does.
func (s *installation) retry(what string, attempt func() error) {
	s.t.Helper()
	var err error
	defer func() {
		if err != nil {
			s.t.Logf("the last attempt: %v", err)
		}
	}()
	brokertest.EventuallyWithin(s.t, brokertest.ClusterTimeout, what, func() bool {
		err = attempt()
		return err == nil
	})
}

func (s *installation) request(method, path string, body, reply any) {
	s.t.Helper()
	node := brokertest.Node{Node: &proc.Node{Name: "local", Dir: s.dir}}
	s.retry(method+" "+path, func() error { return node.Request(method, path, body, reply) })
}

func (s *installation) run(args ...string) brokertest.Result {
	return brokertest.Run(s.t, append(args, "--data", s.dir)...)
}

// await repeats a command until it exits with a code, and has printed all texts.
func (s *installation) await(what string, code int, texts []string, args ...string) {
	s.t.Helper()
	s.retry(what, func() error {
		got := s.run(args...)
		if got.Code != code || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(got.Stdout, text) }) {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
}

func (s *installation) awaitAttention(texts ...string) {
	s.t.Helper()
	s.await(fmt.Sprintf("attention to say %q", texts), 1, texts, "attention")
}

// awaitRefusedUploads waits until the backup has stopped for a cause, and the leader of each stream has tried an upload. Only its log
// shows that, because attention names one stream for each node.
func (s *installation) awaitRefusedUploads(cause string) {
	s.t.Helper()
	for group := range s.groups {
		warning := regexp.MustCompile("cannot be moved to the target.* vhost=" + hostOfGroup(group) + " .*" + cause)
		s.retry("a refused upload in "+hostOfGroup(group), func() error {
			if !warning.MatchString(s.leaderOf(group).Stderr.String()) {
				return fmt.Errorf("the leader has not logged %q", warning)
			}
			return nil
		})
	}
	s.awaitAttention("has stopped", "cannot be moved to the target", cause)
}

func (s *installation) leaderOf(group int) *brokertest.Broker {
	if s.cluster == nil {
		return s.single
	}
	return s.cluster.Node(s.cluster.AwaitGroups(s.t, s.groups)[group].Leader).Broker
}

// awaitBackedUp waits until the target has all records, and the old messages of each stream.
func (s *installation) awaitBackedUp() {
	s.t.Helper()
	s.retry("the cold parts", func() error {
		if cold := s.coldCounts(); slices.Min(cold) < s.end-2*coldLocal {
			return fmt.Errorf("%v of %d messages are cold", cold, s.end)
		}
		return nil
	})
	s.await("the uploads", 0, []string{"up to date"}, "status")
}

func (s *installation) line() string {
	var overview struct {
		Backup api.BackupStatus `json:"millrace_backup"`
	}
	s.retry("the line", func() error {
		s.request(http.MethodGet, "/api/overview", nil, &overview)
		if overview.Backup.Line == "" {
			return fmt.Errorf("the status is %+v", overview.Backup)
		}
		return nil
	})
	return overview.Backup.Line
}

// coldCounts returns how many messages of each group's stream have left the disks.
func (s *installation) coldCounts() (counts []int) {
	for group := range s.groups {
		var q struct {
			Millrace struct {
				Parts struct {
					Cold int `json:"cold_messages"`
				}
			}
		}
		s.request(http.MethodGet, "/api/queues/"+hostOfGroup(group)+"/"+coldEvents.name, nil, &q)
		counts = append(counts, q.Millrace.Parts.Cold)
	}
	return counts
}

func (s *installation) declare() {
	for group := range s.groups {
		host := hostOfGroup(group)
		s.request(http.MethodPut, "/api/vhosts/"+host, jsonObject{"group": group}, nil)
		s.request(http.MethodPut, "/api/permissions/"+host+"/guest", fullAccess, nil)
		s.request(http.MethodPut, "/api/queues/"+host+"/q", jsonObject{"durable": true}, nil)
		s.request(http.MethodPut, "/api/queues/"+host+"/"+coldEvents.name, jsonObject{"durable": true, "arguments": jsonObject{"x-queue-type": "stream"}}, nil)
		s.request(http.MethodPut, "/api/policies/"+host+"/cold",
			jsonObject{"pattern": coldEvents.name, "definition": jsonObject{"local-bytes": coldLocal * coldEvents.size}}, nil)
	}
}

// inHost calls use with a new channel in a group's virtual host, until that succeeds.
func (s *installation) inHost(group int, what string, use func(context.Context, *amqp.Channel) error) {
	s.t.Helper()
	s.retry(what+" in "+hostOfGroup(group), func() error {
		ctx, cancel := context.WithTimeout(s.t.Context(), brokertest.Timeout)
		defer cancel()
		conn, err := amqp.Dial(s.leaderOf(group).URL + hostOfGroup(group))
		if err != nil {
			return err
		}
		defer func() { _ = conn.CloseDeadline(time.Now().Add(brokertest.Timeout)) }() // an election may have closed it
		ch, err := conn.Channel()
		if err != nil {
			return err
		}
		return use(ctx, ch)
	})
}

// publishRound adds confirmed messages to each queue and stream. A retry continues after the last message that was stored.
func (s *installation) publishRound() {
	s.end += ownedRound
	for group := range s.groups {
		for _, queue := range []string{"q", coldEvents.name} {
			s.inHost(group, "the confirms of "+queue, func(ctx context.Context, ch *amqp.Channel) error {
				q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
				err = errors.Join(err, ch.Confirm(false))
				var confirms []*amqp.DeferredConfirmation
				for n := q.Messages; n < s.end && err == nil; n++ {
					m := brokertest.Persistent(coldEvents.body(n))
					m.MessageId = fmt.Sprint("m-", n)
					var confirm *amqp.DeferredConfirmation
					confirm, err = ch.PublishWithDeferredConfirm("", queue, false, false, m)
					confirms = append(confirms, confirm)
				}
				if err != nil {
					return err
				}
				for _, confirm := range confirms {
					if acked, err := confirm.WaitContext(ctx); !acked {
						return errors.Join(errors.New("a message is not confirmed"), err)
					}
				}
				return nil
			})
		}
	}
}

// wantMessages checks that each queue and stream has the messages from first to before end, apart from the erased ones.
func (s *installation) wantMessages(first, end int, erased ...int) {
	s.t.Helper()
	for group := range s.groups {
		s.wantIn(group, "q", first, end, erased...)
		s.wantIn(group, coldEvents.name, first, end, erased...)
	}
}

// wantIn is wantMessages for one queue or stream. It acks nothing, so the messages stay.
func (s *installation) wantIn(group int, queue string, first, end int, erased ...int) {
	s.t.Helper()
	s.inHost(group, "the messages of "+queue, func(ctx context.Context, ch *amqp.Channel) error {
		var args amqp.Table
		if queue == coldEvents.name {
			args = amqp.Table{"x-stream-offset": first}
		}
		if err := ch.Qos(end, 0, false); err != nil {
			return err
		}
		deliveries, err := ch.ConsumeWithContext(ctx, queue, "", false, false, false, false, args)
		if err != nil {
			return err
		}
		for n := first; n < end; n++ {
			if slices.Contains(erased, n) {
				continue
			}
			d, open := <-deliveries
			if !open {
				return fmt.Errorf("message %d has not arrived", n)
			}
			if offset := d.Headers["x-stream-offset"]; string(d.Body) != coldEvents.body(n) || args != nil && offset != int64(n) {
				s.t.Fatalf("%s in %s has %.16q with the offset %v, want message %d", queue, hostOfGroup(group), d.Body, offset, n)
			}
		}
		return nil
	})
}
