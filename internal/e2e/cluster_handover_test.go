package e2e_test

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// The default outlasts the wait for acks that every handover has.
var transferJobTime = flag.Duration("transfers.job", 1200*time.Millisecond, "duration of a job in TestTenTransfers")

// jobClients publish and work with the defaults of most libraries: transient messages, and an exchange that is not durable.
type jobClients struct {
	confirmed []string // owned by the publisher
	runs      sync.Map // by body
	started   atomic.Int64
	repeated  atomic.Int64
}

// repeatOnChannel calls step until ctx ends, and reconnects whenever it fails.
func repeatOnChannel(ctx context.Context, url string, step func(*amqp.Channel) error) {
	for ctx.Err() == nil {
		if conn, err := amqp.Dial(url); err == nil {
			for ch, err := conn.Channel(); err == nil && ctx.Err() == nil; {
				err = step(ch)
			}
			conn.Close()
		}
		time.Sleep(50 * time.Millisecond) // pause: between attempts
	}
}

// publish never sends a body twice, so only the broker can repeat a job.
func (j *jobClients) publish(ch *amqp.Channel) error {
	time.Sleep(50 * time.Millisecond) // pause: the publisher's rate
	if err := ch.Confirm(false); err != nil {
		return err
	}
	body := fmt.Sprint(time.Now().UnixNano())
	confirm, err := ch.PublishWithDeferredConfirm("work", "", false, false, amqp.Publishing{Body: []byte(body)})
	if err == nil && confirm.Wait() {
		j.confirmed = append(j.confirmed, body)
	}
	return err
}

func (j *jobClients) note(body string) {
	if _, again := j.runs.LoadOrStore(body, true); again {
		j.repeated.Add(1)
	}
}

func (j *jobClients) work(job *amqp.Delivery) error {
	j.note(string(job.Body))
	j.started.Add(1)
	time.Sleep(*transferJobTime) // pause: the job
	return job.Ack(false)
}

func (j *jobClients) consume(ctx context.Context, ch *amqp.Channel) error {
	if err := ch.Qos(1, 0, false); err != nil {
		return err
	}
	jobs, err := ch.Consume("jobs", "", false, false, false, false, nil)
	for err == nil && ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case job, open := <-jobs:
			if !open {
				return amqp.ErrClosed
			}
			err = j.work(&job)
		}
	}
	return err
}

// poll gets the next job while it still holds the last one.
func (j *jobClients) poll(ctx context.Context, ch *amqp.Channel) error {
	job, found, err := ch.Get("jobs", false)
	for found && err == nil && ctx.Err() == nil {
		last := job
		if job, found, err = ch.Get("jobs", false); err == nil {
			err = j.work(&last)
		}
	}
	return err
}

func TestTenTransfersLoseNoMessageAndRepeatNoJob(t *testing.T) {
	t.Parallel()
	c := brokertest.StartCluster(t, "--cluster-handover-wait", "1m")
	first := c.Nodes[0]
	untilAnswered(t, first, http.MethodPut, "/api/exchanges/%2F/work", map[string]any{"type": "fanout", "durable": false}, nil)
	untilAnswered(t, first, http.MethodPut, "/api/queues/%2F/jobs", map[string]any{"durable": true}, nil)
	untilAnswered(t, first, http.MethodPost, "/api/bindings/%2F/e/work/q/jobs", map[string]any{}, nil)

	var j jobClients
	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	for i, step := range []func(*amqp.Channel) error{
		j.publish,
		func(ch *amqp.Channel) error { return j.consume(ctx, ch) },
		func(ch *amqp.Channel) error { return j.poll(ctx, ch) },
	} {
		clients.Go(func() { repeatOnChannel(ctx, c.Nodes[i].URL, step) })
	}
	for range 10 {
		before := j.started.Load()
		brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "a running job", func() bool { return j.started.Load() > before })
		c.Transfer(t, nil)
	}
	stop()
	clients.Wait()
	wantEqualDigests(t, c)

	var rest []struct{ Payload string }
	untilAnswered(t, first, http.MethodPost, "/api/queues/%2F/jobs/get", map[string]any{"count": 10_000, "ackmode": "ack_requeue_true", "encoding": "auto"}, &rest)
	for _, m := range rest {
		j.note(m.Payload)
	}
	lost := 0
	for _, body := range j.confirmed {
		if _, found := j.runs.Load(body); !found {
			lost++
		}
	}
	t.Logf("%d of %d confirmed messages lost, %d of %d jobs repeated", lost, len(j.confirmed), j.repeated.Load(), j.started.Load())
	if lost > 0 || j.repeated.Load() > 0 {
		t.Fail()
	}
}

func TestFollowersAdmitClientsWhileTheLeaderWaitsForAJob(t *testing.T) {
	t.Parallel()
	c := brokertest.StartCluster(t, "--cluster-handover-wait", "1m")
	leader := c.Leader(t)
	follower := c.Nodes[(slices.Index(c.Nodes, leader)+1)%len(c.Nodes)]
	worker := follower.Connect(t)
	worker.ConfirmMode()
	worker.Declare("jobs", brokertest.QueueSpec{Durable: true})
	worker.SendConfirmed("", "jobs", brokertest.Persistent("a long job"))
	job := worker.Fetch("jobs")

	leader.Signal(syscall.SIGTERM)
	brokertest.Eventually(t, "the handover to begin", func() bool { return strings.Contains(leader.Stderr.String(), "handing the leadership over") })
	newcomer := follower.Connect(t)
	newcomer.ConfirmMode()
	newcomer.SendConfirmed("", "jobs", brokertest.Persistent("another job"))
	check(t, job.Ack(false))
	if code := leader.Wait(brokertest.ClusterTimeout); code != 0 {
		t.Errorf("the leader has exited with %d", code)
	}
}

func TestNoNodeMayStopWhileAnotherWaitsForAJob(t *testing.T) {
	for _, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			c := brokertest.StartCluster(t, "--cluster-handover-wait", "1m")
			stopping := c.Leader(t)
			if role == "follower" {
				stopping = c.Follower(t)
			}
			worker := stopping.Connect(t)
			worker.ConfirmMode()
			worker.Declare("jobs", brokertest.QueueSpec{Durable: true})
			worker.SendConfirmed("", "jobs", brokertest.Persistent("a long job"))
			job := worker.Fetch("jobs")

			stopping.Signal(syscall.SIGTERM)
			for _, n := range c.Others(stopping) {
				brokertest.Eventually(t, "a status that shows the stop", func() bool {
					s, err := n.TryStatus()
					return err == nil && s.MayFail == 0 && !s.MayStop && slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Stopping })
				})
			}
			check(t, job.Ack(false))
			stopping.Wait(brokertest.ClusterTimeout)
		})
	}
}

func TestHandoverReportsThatItsWaitHasRunOut(t *testing.T) {
	t.Parallel()
	c := brokertest.StartCluster(t, "--cluster-handover-wait", "1s")
	leader := c.Leader(t)
	worker := leader.Connect(t)
	worker.ConfirmMode()
	worker.Declare("jobs", brokertest.QueueSpec{Durable: true})
	worker.SendConfirmed("", "jobs", brokertest.Persistent("an endless job"))
	worker.Fetch("jobs")
	c.Transfer(t, nil)
	brokertest.Eventually(t, "the warning", func() bool { return strings.Contains(leader.Stderr.String(), "the wait for running jobs has run out") })
}

func TestDefaultHandoverFinishesAJobAndServesOtherClientsMeanwhile(t *testing.T) {
	t.Parallel()
	c := brokertest.NewCluster(t)
	for _, n := range c.Nodes {
		n.KeepsHandoverWait = true
	}
	c.Start(t)
	leader := c.Leader(t)
	follower := c.Others(leader)[0]
	worker, other := follower.Connect(t), follower.Connect(t)
	worker.ConfirmMode()
	worker.Declare("jobs", brokertest.QueueSpec{Durable: true})
	worker.Declare("quick", brokertest.QueueSpec{Durable: true})
	worker.SendConfirmed("", "jobs", brokertest.Persistent("a long job"))
	job := worker.Fetch("jobs")

	leader.Signal(syscall.SIGTERM)
	brokertest.Eventually(t, "the handover to begin", func() bool { return strings.Contains(leader.Stderr.String(), "handing the leadership over") })
	time.Sleep(2 * time.Second) // pause: the job must outlast the wait for acks that every handover has
	worker.SendConfirmed("", "quick", brokertest.Persistent("a quick job"))
	check(t, other.Fetch("quick").Ack(false))
	check(t, job.Ack(false))
	if code := leader.Wait(brokertest.ClusterTimeout); code != 0 {
		t.Errorf("the leader has exited with %d", code)
	}
	var rest []any
	untilAnswered(t, follower, http.MethodPost, "/api/queues/%2F/jobs/get", map[string]any{"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"}, &rest)
	if len(rest) > 0 {
		t.Errorf("the job will be repeated: %v", rest)
	}
}

func TestMovingGroupFinishesAJobAndServesStreamClientsMeanwhile(t *testing.T) {
	t.Parallel()
	c := brokertest.StartGroups(t, 3, 2, append([]string{"--cluster-handover-wait", "1m", "--cluster-rebalance-after", "0"}, withStreams...)...)
	first := c.Nodes[0]
	untilAnswered(t, first, http.MethodPut, "/api/vhosts/work", map[string]int{"group": 1}, nil)
	untilAnswered(t, first, http.MethodPut, "/api/permissions/work/guest", fullAccess, nil)
	untilAnswered(t, first, http.MethodPut, "/api/queues/work/events", map[string]any{"arguments": map[string]any{"x-queue-type": "stream"}}, nil)
	worker := first.As("guest", "guest", "work").Connect(t)
	worker.ConfirmMode()
	worker.Declare("jobs", brokertest.QueueSpec{Durable: true})
	worker.SendConfirmed("", "jobs", brokertest.Persistent("a long job"))
	job := worker.Fetch("jobs")

	handovers := func() (n int) {
		for _, node := range c.Nodes {
			n += strings.Count(node.Stderr.String(), "handing the leadership over")
		}
		return n
	}
	before, moved := handovers(), make(chan error, 1)
	go func() {
		moved <- first.Request(http.MethodPost, "/api/cluster/transfer", map[string]int{"group": 1}, nil)
	}()
	brokertest.Eventually(t, "the handover to begin", func() bool { return handovers() > before })
	time.Sleep(2 * time.Second) // pause: the job must outlast the wait for acks that every handover has
	for i, n := range c.Nodes {
		conn := streamtest.Dial(t, n.StreamAddress(t), "work")
		conn.Must(wire.DeclarePublisher, uint8(0), "", "events")
		conn.Publish(streamtest.Numbered(i, i+1)...)
		if got, _ := conn.Read("events", 0, i+1, nil); !slices.Equal(got, streamtest.Bodies(0, i+1)) {
			t.Errorf("a new client of %s reads %q", n.Name, got)
		}
	}
	check(t, job.Ack(false))
	check(t, <-moved)
	var rest []any
	untilAnswered(t, first, http.MethodPost, "/api/queues/work/jobs/get", map[string]any{"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"}, &rest)
	if len(rest) > 0 {
		t.Errorf("the job will be repeated: %v", rest)
	}
}

// wantEqualDigests lets each node of an idle cluster lead, and compares the messages in their queues.
func wantEqualDigests(t *testing.T, c *brokertest.Cluster) {
	t.Helper()
	digests := make([]struct{ Queues []any }, len(c.Nodes))
	for i, n := range c.Nodes {
		untilAnswered(t, c.Transfer(t, n), http.MethodGet, "/api/digest", nil, &digests[i])
		if len(digests[i].Queues) == 0 || !reflect.DeepEqual(digests[i], digests[0]) {
			t.Errorf("node %s has %v, and the first node %v", n.Name, digests[i], digests[0])
		}
	}
}

func TestLeaderPassesItsProbesWhileItsFollowersPause(t *testing.T) {
	t.Parallel()
	c := brokertest.StartCluster(t)
	leader := c.AwaitReady(t)
	began := time.Now()
	for _, n := range c.Others(leader) {
		n.Signal(syscall.SIGSTOP)
		defer n.Signal(syscall.SIGCONT)
	}
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "the end of the leadership", func() bool {
		leads, ready := leader.Probe("leader"), leader.Probe("ready")
		if paused := time.Since(began); paused < 2*time.Second && (leads != nil || ready != nil) {
			t.Fatalf("after %v: leader: %v; ready: %v", paused, leads, ready)
		}
		return leads != nil
	})
}
