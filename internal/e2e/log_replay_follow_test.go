package e2e_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// liveReplay is a running 'millrace replay --follow'.
type liveReplay struct {
	t      *testing.T
	cmd    *exec.Cmd
	stderr string // a file
}

// startLiveReplay returns once the replay has its place. home is the folder of the user's settings.
func startLiveReplay(t *testing.T, home string, args ...string) *liveReplay {
	r := &liveReplay{t: t, stderr: filepath.Join(t.TempDir(), "stderr")}
	out, err := os.Create(r.stderr)
	check(t, err)
	defer out.Close()
	r.cmd = exec.CommandContext(t.Context(), brokertest.Binary(t), append([]string{"replay", "--follow"}, args...)...)
	r.cmd.Stderr, r.cmd.Env = out, append(os.Environ(), "HOME="+home, "XDG_CONFIG_HOME="+home)
	check(t, r.cmd.Start())
	t.Cleanup(func() {
		if _ = r.cmd.Wait(); t.Failed() { // the test's context has killed it
			t.Log(r.said())
		}
	})
	r.awaitText("following the log")
	return r
}

func (r *liveReplay) said() string {
	text, err := os.ReadFile(r.stderr)
	check(r.t, err)
	return string(text)
}

func (r *liveReplay) awaitText(text string) {
	r.t.Helper()
	brokertest.Eventually(r.t, text, func() bool { return strings.Contains(r.said(), text) })
}

func (r *liveReplay) stop() {
	r.t.Helper()
	check(r.t, r.cmd.Process.Signal(syscall.SIGINT))
	check(r.t, r.cmd.Wait())
}

// storeIn publishes to a durable queue, which it declares, on a connection of its own.
func storeIn(t *testing.T, b *brokertest.Broker, queue string, bodies ...string) {
	c := b.Connect(t)
	c.ConfirmMode()
	c.Declare(queue, brokertest.QueueSpec{Durable: true})
	for _, body := range bodies {
		c.SendConfirmed("", queue, brokertest.Persistent(body))
	}
	c.Disconnect()
}

// wantFed waits until a queue has had the last of some messages. A feed may repeat a message after a failure, but not skip or reorder any.
func wantFed(t *testing.T, b *brokertest.Broker, queue string, want ...string) {
	t.Helper()
	c := b.Connect(t)
	defer c.Disconnect()
	var got []string
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, want[len(want)-1], func() bool {
		for _, d := range taken(c.Chan, queue) {
			if body := string(d.Body); !slices.Contains(got, body) {
				got = append(got, body)
			}
		}
		return slices.Contains(got, want[len(want)-1])
	})
	if !slices.Equal(got, want) {
		t.Errorf("queue %s got %q, want %q", queue, got, want)
	}
}

func TestFollowingReplayLeavesNoGap(t *testing.T) {
	t.Parallel()
	for _, source := range []string{"--data", "--url"} {
		t.Run(source, func(t *testing.T) {
			t.Parallel()
			http, home := brokertest.FreeAddress(t, "127.0.0.1"), t.TempDir()
			flags := []string{"--http", http, "--segment-size=256KiB", "--retain-bytes=1MiB", "--checkpoint-every=250ms"}
			production, staging := brokertest.Start(t, t.TempDir(), flags...), brokertest.Start(t, t.TempDir())
			proxy := brokertest.StartProxy(t, staging.Address(t))
			from := map[string]string{"--data": production.Dir, "--url": "http://guest:guest@" + http}[source]
			args := []string{"--queue=orders", source, from, "--to-url", "amqp://guest:guest@" + proxy.Address}
			storeIn(t, production, "orders", "earlier")
			storeIn(t, staging, "orders")
			replay := startLiveReplay(t, home, args...)
			storeIn(t, production, "other", "not selected")
			storeIn(t, production, "orders", "live")
			wantFed(t, staging, "orders", "live")
			replay.stop()

			storeIn(t, production, "orders", "while stopped")
			replay = startLiveReplay(t, home, args...)
			storeIn(t, production, "orders", "started again")
			wantFed(t, staging, "orders", "while stopped", "started again")
			replay.stop()

			replay = startLiveReplay(t, home, args...)
			staging.Stop()
			storeIn(t, production, "orders", "restarted 1")
			replay.awaitText("trying again")
			production = production.Restart(t, flags...)
			storeIn(t, production, "orders", "restarted 2")
			staging = brokertest.Start(t, staging.Dir)
			proxy.Redirect(staging.Address(t))
			wantFed(t, staging, "orders", "restarted 1", "restarted 2")
			replay.stop()

			c := production.Connect(t)
			c.ConfirmMode()
			c.WantReady("orders", 6)
			outliveHistory(t, production, c)
			_, place, _ := strings.Cut(replay.said(), "kept in ")
			place, _, _ = strings.Cut(place, "\n")
			args = append([]string{"replay", "--follow", "--progress-file", place}, args...)
			brokertest.Run(t, args...).WantRefusal(t, 1, "the history has moved past")
		})
	}
}

func TestFollowingReplaySkipsItsOwnCopies(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, t.TempDir())
	storeIn(t, b, "orders", "past")
	replay := startLiveReplay(t, t.TempDir(), "--queue=orders", "--since=1h", "--data", b.Dir)
	c := b.Connect(t)
	c.ConfirmMode()
	c.WantReady("orders", 2)
	copied := c.WantBodies("orders", "past", "past")[1]
	c.Must(copied.Ack(true))
	returned := brokertest.Persistent("returned by a bridge")
	returned.Headers = copied.Headers
	c.SendConfirmed("", "orders", returned)
	storeIn(t, b, "orders", "live")
	c.WantReady("orders", 3)
	replay.stop()
	c.WantBodies("orders", "returned by a bridge", "live", "live")
}

func TestTenantsFollowingReplayGetsOnlyReadableQueues(t *testing.T) {
	t.Parallel()
	production, staging := startTenantSite(t), brokertest.Start(t, t.TempDir())
	production.Operate(t, "permission", "set", "ann", "^$", "^$", "^orders$")
	storeIn(t, staging, "all")
	replay := startLiveReplay(t, t.TempDir(), "--yes", "--url", production.tenant, "--to-url", staging.URL, "--to-queue=all")
	storeIn(t, production.Broker, "payroll", "secret")
	storeIn(t, production.Broker, "orders", "to a new queue")
	wantFed(t, staging, "all", "to a new queue")
	production.Operate(t, "permission", "set", "ann", "^$", "^$", "^$")
	storeIn(t, production.Broker, "orders", "revoked")
	if replay.cmd.Wait() == nil {
		t.Errorf("the replay has outlasted its permission: %s", replay.said())
	}
	staging.Connect(t).WantReady("all", 0)
}

func TestReplayFeedsAQueueOfRabbitMQ(t *testing.T) {
	t.Parallel()
	home := brokertest.NeedsRabbitMQ(t)
	production, rabbit := brokertest.Start(t, t.TempDir()), &brokertest.Broker{URL: brokertest.StartRabbitMQ(t, home).URL}
	storeIn(t, production, "orders", "past")
	production.Operate(t, "replay", "--queue=orders", "--declare", "--to-url", rabbit.URL)
	replay := startLiveReplay(t, t.TempDir(), "--queue=orders", "--data", production.Dir, "--to-url", rabbit.URL)
	storeIn(t, production, "orders", "live")
	wantFed(t, rabbit, "orders", "past", "live")
	replay.stop()
}

func TestFollowingReplayGoesOnAtANewLeader(t *testing.T) {
	t.Parallel()
	production, staging := brokertest.StartCluster(t), brokertest.Start(t, t.TempDir())
	leader, follower := production.Leader(t), production.Follower(t)
	storeIn(t, leader.Broker, "orders")
	storeIn(t, staging, "orders")
	replay := startLiveReplay(t, t.TempDir(), "--queue=orders", "--url", strings.Replace(follower.API, "//", "//guest:guest@", 1), "--to-url", staging.URL)
	storeIn(t, leader.Broker, "orders", "first leader")
	leader.Kill()
	storeIn(t, production.AwaitReady(t).Broker, "orders", "second leader")
	wantFed(t, staging, "orders", "first leader", "second leader")
	replay.stop()
}
