package server_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

func TestAShovelRunsOnceAndFollowsTheLeader(t *testing.T) {
	t.Parallel()
	all := rig.Start(t, rig.Options{Nodes: 3}).Cluster
	outside := rig.Start(t, rig.Options{})
	uri := "amqp://guest:guest@" + outside.Addr().String()
	client := (&brokertest.Broker{URL: uri}).Connect(t)
	client.Declare("out", brokertest.QueueSpec{Durable: true})
	client.Declare("back", brokertest.QueueSpec{Durable: true})

	for name, value := range map[string]map[string]any{
		"in":  {"src-uri": uri, "src-queue": "out", "dest-uri": "amqp://", "dest-queue": "inside", "reconnect-delay": 1},
		"out": {"src-uri": "amqp://", "src-queue": "inside", "dest-uri": uri, "dest-queue": "back", "reconnect-delay": 1},
	} {
		rig.Eventually(t, func() error {
			_, follower, _ := all.Await(t)
			return follower.Socket().Request("PUT", "/api/parameters/shovel/%2F/"+name, map[string]any{"value": value}, nil)
		})
	}

	arrivals := client.NewConsumer("back", brokertest.ConsumerSpec{})
	for round := range 3 {
		var bodies []string
		for i := range 200 {
			bodies = append(bodies, strconv.Itoa(round*200+i))
			client.SendMessage("", "out", brokertest.Persistent(bodies[i]))
		}
		switch leader, _, _ := all.Await(t); round {
		case 1:
			all.Transfer(t)
		case 2:
			leader.Stop()
		}
		arrivals.WantBodies(bodies...)
		rig.Eventually(t, func() error {
			q, err := client.QueueDeclarePassive("out", true, false, false, false, nil)
			if err == nil && q.Consumers != 1 {
				return fmt.Errorf("the source has %d consumers", q.Consumers)
			}
			return err
		})
	}
}

func TestFederationRunsOnceAndFollowsTheLeader(t *testing.T) {
	t.Parallel()
	all := rig.Start(t, rig.Options{Nodes: 3}).Cluster
	outside := rig.Start(t, rig.Options{})
	uri := "amqp://guest:guest@" + outside.Addr().String()
	client := (&brokertest.Broker{URL: uri}).Connect(t)
	client.Declare("back", brokertest.QueueSpec{Durable: true})
	client.Declare("jobs", brokertest.QueueSpec{Durable: true})

	// A shovel returns what the federated queue gets, from its own upstream and through the federated exchange.
	type object = map[string]any
	definitions := object{
		"queues":   []object{{"name": "jobs", "durable": true}},
		"bindings": []object{{"source": "amq.fanout", "destination": "jobs", "destination_type": "queue", "routing_key": ""}},
		"policies": []object{{"name": "p", "pattern": "^(jobs|amq.fanout)$", "definition": object{"federation-upstream": "u"}}},
		"parameters": []object{
			{"component": "federation-upstream", "name": "u", "value": object{"uri": uri, "reconnect-delay": 1}},
			{"component": "shovel", "name": "s", "value": object{
				"src-uri": "amqp://", "src-queue": "jobs", "dest-uri": uri, "dest-queue": "back", "reconnect-delay": 1,
			}},
		},
	}
	rig.Eventually(t, func() error {
		_, follower, _ := all.Await(t)
		return follower.Socket().Request("POST", "/api/definitions/%2F", definitions, nil)
	})
	rig.Eventually(t, func() error {
		var links []struct{ Status string }
		_, follower, _ := all.Await(t)
		err := follower.Socket().Request("GET", "/api/federation-links", nil, &links)
		if err == nil && fmt.Sprint(links) != "[{running} {running}]" {
			return fmt.Errorf("the links are %v", links)
		}
		return err
	})

	arrivals := client.NewConsumer("back", brokertest.ConsumerSpec{})
	for round := range 3 {
		for i := range 100 {
			client.SendMessage("amq.fanout", "", brokertest.Persistent(fmt.Sprint("exchange ", round*100+i)))
			client.SendMessage("", "jobs", brokertest.Persistent(fmt.Sprint("queue ", round*100+i)))
		}
		switch leader, _, _ := all.Await(t); round {
		case 1:
			all.Transfer(t)
		case 2:
			leader.Stop()
		}
		next := map[string]int{"exchange": round * 100, "queue": round * 100}
		for range 200 {
			way, number, _ := strings.Cut(string(arrivals.Next().Body), " ")
			if number != strconv.Itoa(next[way]) {
				t.Fatalf("message %s came through the %s in place of %d", number, way, next[way])
			}
			next[way]++
		}
	}
}

func TestRestoredBridgesStayPausedUnderAnotherLeader(t *testing.T) {
	t.Parallel()
	all := rig.New(t, rig.Options{Nodes: 3}).Cluster
	first := all[0]
	original := rig.Start(t, rig.Options{Config: server.Config{Data: first.Config.Data}})
	shovel := map[string]any{"src-uri": "amqp://", "src-queue": "from", "dest-uri": "amqp://", "dest-queue": "to"}
	rig.Eventually(t, func() error {
		return first.Socket().Request("PUT", "/api/parameters/shovel/%2F/s", map[string]any{"value": shovel}, nil)
	})
	original.Stop()
	if err := os.WriteFile(filepath.Join(first.Config.Data, groupdir.PauseBridges), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	is := func(state string) func() error {
		return func() error {
			var links []struct{ State string }
			err := first.Socket().Request("GET", "/api/bridges", nil, &links)
			if err == nil && (len(links) != 1 || links[0].State != state) {
				return fmt.Errorf("got %v, want a shovel that is %s", links, state)
			}
			return err
		}
	}
	all.Start(t).Transfer(t)
	rig.Eventually(t, is("paused"))
	rig.Eventually(t, func() error { return first.Socket().Request("POST", "/api/bridges/resume", nil, nil) })
	rig.Eventually(t, is("running"))
}
