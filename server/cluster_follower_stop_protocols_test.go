package server_test

import (
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/amqp010"
	"github.com/millrace-mq/millrace/internal/amqp1"
	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/server"
)

// busyWorker holds one message of each of its queues, "jobs" and "limited".
type busyWorker struct {
	// finishJob asks for the next job, publishes two more, and acks the current one.
	finishJob func()
	// awaitClose checks that the broker closes the connection in good order, and has delivered nothing more.
	awaitClose func()
}

func startAMQP1Worker(t *testing.T, at *node, vhost string) busyWorker {
	nc, err := net.Dial("tcp", at.Addr().String())
	must(t, err)
	conn := amqp1test.Connect(t, nc, amqp1test.Options{VHost: vhost, KeepAlive: true})
	session := conn.Begin()
	session.Receiver(amqp1test.Queue("limited")).Take()
	jobs, sender := session.Receiver(amqp1test.Queue("jobs")), session.Sender(amqp1test.Queue("jobs"))
	job := jobs.Take()
	return busyWorker{
		finishJob: func() {
			must(t, want("deliveries of a drain", len(jobs.Drain(1)), 0))
			sender.Publish(amqp1test.Data("third"), amqp1test.Data("fourth"))
			job.Accept()
		},
		awaitClose: func() {
			conn.ExpectClose(amqp1.ConnectionForced)
			must(t, want("deliveries during the stop", len(jobs.Deliveries), 0))
		},
	}
}

func startAMQP010Worker(t *testing.T, at *node, vhost string) busyWorker {
	conn, err := amqp010test.Dial(at.Addr().String(), amqp010test.Options{VHost: vhost})
	must(t, err)
	t.Cleanup(conn.Abort)
	session, err := conn.Attach("worker")
	must(t, err)
	var job *amqp010test.Delivery
	for _, queue := range []string{"limited", "jobs"} {
		must(t, session.Subscribe(queue, queue, 1))
		job, err = session.Receive()
		must(t, err)
	}
	return busyWorker{
		finishJob: func() {
			must(t, session.Run(&amqp010.MessageFlow{Destination: "jobs", Unit: amqp010.UnitMessage, Value: 1}, &amqp010.MessageFlush{Destination: "jobs"}))
			must(t, session.Publish(amqp010test.Persistent("", "jobs", "third"), amqp010test.Persistent("", "jobs", "fourth")))
			must(t, session.Accept(job.ID))
		},
		awaitClose: func() {
			closed, err := conn.AwaitClose()
			must(t, err)
			must(t, want("close code", closed.ReplyCode, amqp010.CloseForced))
			must(t, want("deliveries during the stop", len(session.Received()), 0))
		},
	}
}

// spreadLeaders moves the leadership of each group to its preferred node, so that no balancing interrupts a test.
func (all nodes) spreadLeaders(t *testing.T) {
	t.Helper()
	for _, n := range all {
		eventually(t, func() error {
			status, err := n.ask.TryStatus()
			for _, g := range status.Groups {
				if g.Leader != g.Preferred || g.MayFail < 1 {
					_ = n.ask.Request("POST", "/api/cluster/transfer", map[string]any{"group": g.Group, "node": g.Preferred}, nil) // the next round checks
					err = fmt.Errorf("group %+v", g)
				}
			}
			return err
		})
	}
}

// channelIn waits until a virtual host can be opened, and returns a channel in confirm mode.
func (n *node) channelIn(t *testing.T, vhost string) *amqp091.Channel {
	t.Helper()
	var conn *amqp091.Connection
	eventually(t, func() (err error) {
		conn, err = amqp091.Dial("amqp://guest:guest@" + n.Addr().String() + "/" + vhost)
		return err
	})
	t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	must(t, err)
	must(t, ch.Confirm(false))
	return ch
}

// addWorkerHost adds a virtual host with the queues of a busyWorker, and two messages in each.
func (n *node) addWorkerHost(t *testing.T, vhost string, group int) {
	t.Helper()
	eventually(t, func() error { return n.ask.Request("PUT", "/api/vhosts/"+vhost, map[string]int{"group": group}, nil) })
	eventually(t, func() error {
		return n.ask.Request("PUT", "/api/permissions/"+vhost+"/guest", map[string]string{"configure": ".*", "write": ".*", "read": ".*"}, nil)
	})
	ch := n.channelIn(t, vhost)
	for queue, args := range map[string]amqp091.Table{"jobs": nil, "limited": {"x-queue-type": "quorum", "x-delivery-limit": 0}} {
		_, err := ch.QueueDeclare(queue, true, queue == "jobs", false, false, args)
		must(t, err)
		publish(t, ch, queue, "first", "second")
	}
}

// With three groups, the stopping node leads one, and relays the clients of the others to two nodes.
func TestStoppingANodeIsOrderlyInEveryGroupForAMQP1AndAMQP010(t *testing.T) {
	t.Parallel()
	protocols := map[string]func(*testing.T, *node, string) busyWorker{"amqp1": startAMQP1Worker, "amqp010": startAMQP010Worker}
	for _, groups := range []int{1, 3} {
		t.Run(fmt.Sprint(groups, " groups"), func(t *testing.T) {
			t.Parallel()
			all := newNodes(t, server.Config{})
			for _, n := range all {
				n.cfg.Cluster.Groups, n.cfg.Cluster.HandoverWait, n.cfg.Cluster.ElectionTimeout = groups, 6*time.Second, 3*time.Second
			}
			all.start(t).await(t)
			all.spreadLeaders(t)
			leader, follower, _ := all.await(t)
			workers := make(map[string]busyWorker)
			for group := range groups {
				for protocol, startWorker := range protocols {
					vhost := fmt.Sprint(protocol, "-", group)
					follower.addWorkerHost(t, vhost, group)
					workers[vhost] = startWorker(t, follower, vhost)
				}
			}

			var stopping sync.WaitGroup
			stopping.Go(follower.stop)
			defer stopping.Wait()
			time.Sleep(2 * time.Second) // pause: jobs that outlast the wait for acks under way
			for _, w := range workers {
				w.finishJob()
			}
			for _, w := range workers {
				w.awaitClose()
			}
			stopping.Wait()
			for vhost := range workers {
				ch := leader.channelIn(t, vhost)
				for queue, messages := range map[string]int{"jobs": 3, "limited": 2} {
					q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
					must(t, err)
					must(t, want(fmt.Sprint("messages in ", queue, " of ", vhost), q.Messages, messages))
				}
			}
		})
	}
}

func TestStoppingAFollowerKeepsTheOrderForTheNextSingleActiveConsumer(t *testing.T) {
	t.Parallel()
	all := newNodes(t, server.Config{})
	for _, n := range all {
		n.cfg.Cluster.ElectionTimeout = 3 * time.Second
	}
	leader, follower, _ := all.start(t).await(t)
	ch := leader.channelIn(t, "")
	_, err := ch.QueueDeclare("ordered", true, false, false, false, amqp091.Table{"x-single-active-consumer": true})
	must(t, err)
	publish(t, ch, "ordered", "first", "second")
	nc, err := net.Dial("tcp", follower.Addr().String())
	must(t, err)
	conn := amqp1test.Connect(t, nc, amqp1test.Options{KeepAlive: true})
	conn.Begin().Receiver(amqp1test.Queue("ordered")).Take()
	deliveries, err := ch.Consume("ordered", "", true, false, false, false, nil)
	must(t, err)

	var stopping sync.WaitGroup
	stopping.Go(follower.stop)
	defer stopping.Wait()
	conn.ExpectClose(amqp1.ConnectionForced)
	must(t, want("the next consumer's first message", string((<-deliveries).Body), "first"))
}
