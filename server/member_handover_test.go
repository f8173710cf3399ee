package server_test

import (
	"net"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/dev/stomptest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/rig"
)

// quickConsumers subscribe to the durable queue of their name, or to the topic. Each result waits for one message and acks it.
var quickConsumers = map[string]func(t *testing.T, at *rig.Server, queue string) (serve func()){
	"amqp091": func(t *testing.T, at *rig.Server, queue string) func() {
		deliveries, err := channelIn(t, at, "").Consume(queue, "", false, false, false, false, nil)
		rig.Must(t, err)
		return func() { rig.Must(t, (<-deliveries).Ack(false)) }
	},
	"get": func(t *testing.T, at *rig.Server, queue string) func() {
		ch := channelIn(t, at, "")
		return func() {
			rig.Eventually(t, func() error {
				d, _, _ := ch.Get(queue, false)
				return d.Ack(false) // it fails without a message
			})
		}
	},
	"amqp1": func(t *testing.T, at *rig.Server, queue string) func() {
		nc, err := net.Dial("tcp", at.Addr().String())
		rig.Must(t, err)
		session := amqp1test.Connect(t, nc, amqp1test.Options{KeepAlive: true}).Begin()
		receiver := session.Receiver(amqp1test.Queue(queue))
		return func() { receiver.Take().Accept() }
	},
	"amqp010": func(t *testing.T, at *rig.Server, queue string) func() {
		conn, err := amqp010test.Dial(at.Addr().String(), amqp010test.Options{})
		rig.Must(t, err)
		t.Cleanup(conn.Abort)
		session, err := conn.Attach("worker")
		rig.Must(t, err)
		rig.Must(t, session.Subscribe(queue, queue, 1))
		return func() {
			d, err := session.Receive()
			rig.Must(t, err)
			rig.Must(t, session.Accept(d.ID))
		}
	},
	"stomp": func(t *testing.T, at *rig.Server, queue string) func() {
		nc, err := net.Dial("tcp", at.STOMPAddrs(false)[0].String())
		rig.Must(t, err)
		t.Cleanup(func() { nc.Close() })
		conn := stomptest.New(nc, rig.Timeout)
		rig.Must(t, conn.LogIn("guest", "guest", "/"))
		rig.Must(t, conn.Call("SUBSCRIBE", "", "id", "1", "destination", "/amq/queue/"+queue, "ack", "client-individual"))
		return func() {
			f, err := conn.Receive()
			rig.Must(t, err)
			rig.Must(t, conn.Call("ACK", "", "id", f.Headers["ack"]))
		}
	},
	"mqtt": func(t *testing.T, at *rig.Server, topic string) func() {
		plain, _, _ := at.MQTTAddrs()
		device := mqtttest.DialClient(t, plain[0].String(), mqtt.V5, rig.Timeout)
		t.Cleanup(func() { device.Close() })
		device.Connect("device")
		device.Subscribe(mqtt.Filter{Name: []byte("$share/workers/" + topic), Options: mqtt.Options{QoS: 1}})
		return func() { device.Ack(mqtt.PUBACK, device.Message().ID) }
	},
}

func TestQuickConsumersOfEachProtocolAreServedWhileAStopWaitsForAJob(t *testing.T) {
	t.Parallel()
	for _, stopped := range []string{"leader", "follower"} {
		t.Run(stopped, func(t *testing.T) {
			t.Parallel()
			all := rig.New(t, rig.Options{Nodes: 3}).Cluster
			for _, n := range all {
				n.Config.Cluster.HandoverWait, n.Config.Cluster.ElectionTimeout = 2*time.Minute, 3*time.Second
			}
			leader, follower, _ := all.Start(t).Await(t)
			worker := channelIn(t, follower, "")
			declare := func(queue string) {
				_, err := worker.QueueDeclare(queue, true, false, false, false, nil)
				rig.Must(t, err)
			}
			declare("jobs")
			rig.Publish(t, worker, "jobs", "a long job")
			job, _, err := worker.Get("jobs", false)
			rig.Must(t, err)
			consumers := make(map[string]func())
			for name, subscribe := range quickConsumers {
				declare(name)
				rig.Must(t, worker.QueueBind(name, name, "amq.topic", false, nil))
				consumers[name] = subscribe(t, follower, name)
			}

			var stopping sync.WaitGroup
			stopping.Go(map[string]*rig.Server{"leader": leader, "follower": follower}[stopped].Stop)
			defer stopping.Wait()
			time.Sleep(2 * time.Second) // pause: a job that outlasts the wait for acks under way
			for name, serve := range consumers {
				rig.Must(t, worker.Publish("amq.topic", name, false, false, amqp091.Publishing{DeliveryMode: amqp091.Persistent}))
				serve()
			}
			rig.Must(t, job.Ack(false))
		})
	}
}
