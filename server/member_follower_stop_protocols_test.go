package server_test

import (
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/rig"
)

// busyWorker holds one message of each of its queues, "jobs" and "limited".
type busyWorker struct {
	// finishJob asks for the next job, publishes two more, and acks the current one.
	finishJob func()
	// awaitClose checks that the broker closes the connection in good order, and has delivered nothing more.
	awaitClose func()
}

func startAMQP1Worker(t *testing.T, at *rig.Server, vhost string) busyWorker {
	nc, err := net.Dial("tcp", at.Addr().String())
	rig.Must(t, err)
	conn := amqp1test.Connect(t, nc, amqp1test.Options{VHost: vhost, KeepAlive: true})
	session := conn.Begin()
	session.Receiver(amqp1test.Queue("limited")).Take()
	jobs, sender := session.Receiver(amqp1test.Queue("jobs")), session.Sender(amqp1test.Queue("jobs"))
	job := jobs.Take()
	return busyWorker{
		finishJob: func() {
			rig.Must(t, rig.Want("deliveries of a drain", len(jobs.Drain(1)), 0))
			sender.Publish(amqp1test.Data("third"), amqp1test.Data("fourth"))
			job.Accept()
		},
		awaitClose: func() {
			conn.ExpectClose(amqp1.ConnectionForced)
			rig.Must(t, rig.Want("deliveries during the stop", len(jobs.Deliveries), 0))
		},
	}
}

func startAMQP010Worker(t *testing.T, at *rig.Server, vhost string) busyWorker {
	conn, err := amqp010test.Dial(at.Addr().String(), amqp010test.Options{VHost: vhost})
	rig.Must(t, err)
	t.Cleanup(conn.Abort)
	session, err := conn.Attach("worker")
	rig.Must(t, err)
	var job *amqp010test.Delivery
	for _, queue := range []string{"limited", "jobs"} {
		rig.Must(t, session.Subscribe(queue, queue, 1))
		job, err = session.Receive()
		rig.Must(t, err)
	}
	return busyWorker{
		finishJob: func() {
			rig.Must(t, session.Run(&amqp010.MessageFlow{Destination: "jobs", Unit: amqp010.UnitMessage, Value: 1}, &amqp010.MessageFlush{Destination: "jobs"}))
			rig.Must(t, session.Publish(amqp010test.Persistent("", "jobs", "third"), amqp010test.Persistent("", "jobs", "fourth")))
			rig.Must(t, session.Accept(job.ID))
		},
		awaitClose: func() {
			closed, err := conn.AwaitClose()
			rig.Must(t, err)
			rig.Must(t, rig.Want("close code", closed.ReplyCode, amqp010.CloseForced))
			rig.Must(t, rig.Want("deliveries during the stop", len(session.Received()), 0))
		},
	}
}

// spreadLeaders moves the leadership of each group to its preferred node, so that no balancing interrupts a test.
func spreadLeaders(t *testing.T, all rig.Cluster) {
	t.Helper()
	for _, n := range all {
		rig.Eventually(t, func() error {
			status, err := n.Status()
			for _, g := range status.Groups {
				if g.Leader != g.Preferred || g.MayFail < 1 {
					_ = n.Socket().Request("POST", "/api/cluster/transfer", map[string]any{"group": g.Group, "node": g.Preferred}, nil) // the next round checks
					err = fmt.Errorf("group %+v", g)
				}
			}
			return err
		})
	}
}

// channelIn waits until a virtual host can be opened, and returns a channel in confirm mode.
func channelIn(t *testing.T, n *rig.Server, vhost string) *amqp091.Channel {
	t.Helper()
	var conn *amqp091.Connection
	rig.Eventually(t, func() (err error) {
		conn, err = amqp091.Dial("amqp://guest:guest@" + n.Addr().String() + "/" + vhost)
		return err
	})
	t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	rig.Must(t, err)
	rig.Must(t, ch.Confirm(false))
	return ch
}

// addWorkerHost adds a virtual host with the queues of a busyWorker, and two messages in each.
func addWorkerHost(t *testing.T, n *rig.Server, vhost string, group int) {
	t.Helper()
	rig.Eventually(t, func() error {
		return n.Socket().Request("PUT", "/api/vhosts/"+vhost, map[string]int{"group": group}, nil)
	})
	rig.Eventually(t, func() error {
		return n.Socket().Request("PUT", "/api/permissions/"+vhost+"/guest", map[string]string{"configure": ".*", "write": ".*", "read": ".*"}, nil)
	})
	ch := channelIn(t, n, vhost)
	for queue, args := range map[string]amqp091.Table{"jobs": nil, "limited": {"x-queue-type": "quorum", "x-delivery-limit": 0}} {
		_, err := ch.QueueDeclare(queue, true, queue == "jobs", false, false, args)
		rig.Must(t, err)
		rig.Publish(t, ch, queue, "first", "second")
	}
}

// With three groups, the stopping node leads one, and relays the clients of the others to two nodes.
func TestStoppingANodeIsOrderlyInEveryGroupForAMQP1AndAMQP010(t *testing.T) {
	t.Parallel()
	protocols := map[string]func(*testing.T, *rig.Server, string) busyWorker{"amqp1": startAMQP1Worker, "amqp010": startAMQP010Worker}
	for _, groups := range []int{1, 3} {
		t.Run(fmt.Sprint(groups, " groups"), func(t *testing.T) {
			t.Parallel()
			all := rig.New(t, rig.Options{Nodes: 3}).Cluster
			for _, n := range all {
				n.Config.Cluster.Groups, n.Config.Cluster.HandoverWait, n.Config.Cluster.ElectionTimeout = groups, jobWait, 3*time.Second
			}
			all.Start(t).Await(t)
			spreadLeaders(t, all)
			leader, follower, _ := all.Await(t)
			workers := make(map[string]busyWorker)
			for group := range groups {
				for protocol, startWorker := range protocols {
					vhost := fmt.Sprint(protocol, "-", group)
					addWorkerHost(t, follower, vhost, group)
					workers[vhost] = startWorker(t, follower, vhost)
				}
			}

			var stopping sync.WaitGroup
			stopping.Go(follower.Stop)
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
				ch := channelIn(t, leader, vhost)
				for queue, messages := range map[string]int{"jobs": 3, "limited": 2} {
					q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
					rig.Must(t, err)
					rig.Must(t, rig.Want(fmt.Sprint("messages in ", queue, " of ", vhost), q.Messages, messages))
				}
			}
		})
	}
}

func TestStoppingAFollowerKeepsTheOrderForTheNextSingleActiveConsumer(t *testing.T) {
	t.Parallel()
	all := rig.New(t, rig.Options{Nodes: 3}).Cluster
	for _, n := range all {
		n.Config.Cluster.ElectionTimeout = 3 * time.Second
	}
	leader, follower, _ := all.Start(t).Await(t)
	ch := channelIn(t, leader, "")
	_, err := ch.QueueDeclare("ordered", true, false, false, false, amqp091.Table{"x-single-active-consumer": true})
	rig.Must(t, err)
	rig.Publish(t, ch, "ordered", "first", "second")
	nc, err := net.Dial("tcp", follower.Addr().String())
	rig.Must(t, err)
	conn := amqp1test.Connect(t, nc, amqp1test.Options{KeepAlive: true})
	conn.Begin().Receiver(amqp1test.Queue("ordered")).Take()
	deliveries, err := ch.Consume("ordered", "", true, false, false, false, nil)
	rig.Must(t, err)

	var stopping sync.WaitGroup
	stopping.Go(follower.Stop)
	defer stopping.Wait()
	conn.ExpectClose(amqp1.ConnectionForced)
	rig.Must(t, rig.Want("the next consumer's first message", string((<-deliveries).Body), "first"))
}
