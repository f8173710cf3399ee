package server_test

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/millrace-mq/millrace/internal/brokertest"
	"github.com/millrace-mq/millrace/server"
)

func TestAShovelRunsOnceAndFollowsTheLeader(t *testing.T) {
	t.Parallel()
	all := newNodes(t, server.Config{}).start(t)
	outside := start(t, server.Config{})
	uri := "amqp://guest:guest@" + outside.Addr().String()
	client := (&brokertest.Broker{URL: uri}).Connect(t)
	client.Declare("out", brokertest.QueueSpec{Durable: true})
	client.Declare("back", brokertest.QueueSpec{Durable: true})

	for name, value := range map[string]map[string]any{
		"in":  {"src-uri": uri, "src-queue": "out", "dest-uri": "amqp://", "dest-queue": "inside", "reconnect-delay": 1},
		"out": {"src-uri": "amqp://", "src-queue": "inside", "dest-uri": uri, "dest-queue": "back", "reconnect-delay": 1},
	} {
		eventually(t, func() error {
			_, follower, _ := all.await(t)
			return follower.ask.Request("PUT", "/api/parameters/shovel/%2F/"+name, map[string]any{"value": value}, nil)
		})
	}

	arrivals := client.NewConsumer("back", brokertest.ConsumerSpec{})
	for round := range 3 {
		var bodies []string
		for i := range 200 {
			bodies = append(bodies, strconv.Itoa(round*200+i))
			client.SendMessage("", "out", brokertest.Persistent(bodies[i]))
		}
		switch leader, _, _ := all.await(t); round {
		case 1:
			all.transfer(t)
		case 2:
			leader.stop()
		}
		arrivals.WantBodies(bodies...)
		eventually(t, func() error {
			q, err := client.QueueDeclarePassive("out", true, false, false, false, nil)
			if err == nil && q.Consumers != 1 {
				return fmt.Errorf("the source has %d consumers", q.Consumers)
			}
			return err
		})
	}
}
