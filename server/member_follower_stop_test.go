package server_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

// jobWait is the handover wait of a test that finishes some jobs during a stop, and holds others to the end. It leaves a slow machine
// time for the former, and ends before a client's read times out.
const jobWait = rig.Timeout - 2*time.Second

func TestStoppingAFollowerIsNoFailureOfItsClients(t *testing.T) {
	t.Parallel()
	all := rig.New(t, rig.Options{Nodes: 3, Config: server.Config{MQTT: server.MQTTConfig{WillGrace: time.Hour}}}).Cluster
	for _, n := range all {
		n.Config.Cluster.HandoverWait, n.Config.Cluster.ElectionTimeout = jobWait, 3*time.Second
	}
	leader, follower, _ := all.Start(t).Await(t)
	direct, observer := leader.Connect()
	defer direct.Close()
	_, err := observer.QueueDeclare("wills", true, false, false, false, nil)
	rig.Must(t, err)
	rig.Must(t, observer.QueueBind("wills", "gone", "amq.topic", false, nil))
	plain, _, _ := follower.MQTTAddrs()
	device := mqtttest.DialClient(t, plain[0].String(), mqtt.V5, rig.Timeout)
	device.Connect("device", func(c *mqtt.Connect) { c.Will = &mqtt.Will{Topic: []byte("gone")} })

	conn, ch := follower.Connect()
	closed := conn.NotifyClose(make(chan *amqp091.Error, 1))
	rig.Must(t, ch.Confirm(false))
	rig.Must(t, ch.Qos(1, 0, false))
	consume := func(queue string, autoDelete bool, args amqp091.Table) <-chan amqp091.Delivery {
		_, err := ch.QueueDeclare(queue, true, autoDelete, false, false, args)
		rig.Must(t, err)
		rig.Publish(t, ch, queue, "first", "second")
		deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
		rig.Must(t, err)
		return deliveries
	}
	<-consume("limited", false, amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 0})
	jobs := consume("jobs", true, nil)
	job := <-jobs

	var stopping sync.WaitGroup
	stopping.Go(follower.Stop)
	defer stopping.Wait()
	time.Sleep(2 * time.Second)            // pause: a job that outlasts the wait for acks under way
	_, found, err := ch.Get("jobs", false) // it must not hold up the ack
	rig.Must(t, err)
	rig.Must(t, rig.Want("a get during the stop finds a job", found, false))
	rig.Must(t, job.Ack(false))
	if _, more := <-jobs; more {
		t.Error("a job was delivered during the stop")
	}
	rig.Must(t, rig.Want("close code", (<-closed).Code, amqp091.ConnectionForced))
	device.ExpectClose(mqtt.ServerShuttingDown)
	for queue, messages := range map[string]int{"jobs": 1, "limited": 2, "wills": 0} {
		q, err := observer.QueueDeclarePassive(queue, true, false, false, false, nil)
		rig.Must(t, err)
		rig.Must(t, rig.Want(fmt.Sprint("messages in ", queue), q.Messages, messages))
	}
}

func TestWillOfAFollowersClientReplacesAStateFromBeforeTheStop(t *testing.T) {
	t.Parallel()
	all := rig.New(t, rig.Options{Nodes: 3, Config: server.Config{MQTT: server.MQTTConfig{WillGrace: time.Millisecond}}}).Cluster
	for _, n := range all {
		n.Config.Cluster.ElectionTimeout = 3 * time.Second
	}
	leader, follower, _ := all.Start(t).Await(t)
	topic := []byte("state")
	plain, _, _ := follower.MQTTAddrs()
	device := mqtttest.DialClient(t, plain[0].String(), mqtt.V5, rig.Timeout)
	device.Connect("device", func(c *mqtt.Connect) { c.Will = &mqtt.Will{Topic: topic, Payload: []byte("off"), Retain: true} })
	plain, _, _ = leader.MQTTAddrs()
	tool := mqtttest.DialClient(t, plain[0].String(), mqtt.V5, rig.Timeout)
	defer tool.Close()
	tool.Connect("tool")
	tool.Publish(mqtt.Publish{Topic: topic, Payload: []byte("on"), QoS: 1, Retain: true})
	expect := func(what, state string) {
		rig.Must(t, rig.Want(what, string(tool.Message().Payload), state))
	}
	expectRetained := func(state string) {
		tool.Subscribe(mqtt.Filter{Name: topic})
		expect("retained state", state)
	}
	expectRetained("on")
	follower.Stop()
	expect("will", "off")
	expectRetained("off")
}
