package admin_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

type chart struct {
	From, To, Step int64
	Times, Ready   []int64
	Waiting        []int64
	In             []float64
	Marks          []struct{ Kind, Text string }
}

func TestChartsAndSamplesShowWhatHappenedBeforeTheFirstRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.want(201, "PUT", "/api/queues/%2F/q", `{"durable":true}`)
		time.Sleep(time.Second)
		for range 4 {
			for range 5 {
				f.want(200, "POST", "/api/exchanges/%2F/amq.default/publish", `{"properties":{},"routing_key":"q","payload":"x","payload_encoding":"string"}`)
			}
			time.Sleep(5 * time.Second)
		}
		full := time.Now().UnixMilli()
		time.Sleep(5 * time.Second)
		f.want(201, "PUT", "/api/policies/%2F/p", `{"pattern":"q","definition":{"max-length":99}}`)
		f.want(204, "DELETE", "/api/queues/%2F/q/contents", "")
		time.Sleep(5 * time.Second)

		for path, policy := range map[string]string{"": "Policy changed for 1 queue", "/%2F": "Policy changed for 1 queue", "/%2F/q": "Policy changed"} {
			for _, age := range []int64{600, 604_800} {
				c := get[chart](f, fmt.Sprintf("/api/charts%s?age=%d", path, age))
				got := fmt.Sprint(c.To-c.From == age*1000, c.Step, len(c.Times), c.Ready, c.In, c.Marks)
				want := "true 5000 9 [0 0 5 10 15 20 20 0 0] [0 0 1 1 1 1 0 0 0] " +
					"[{start Broker started} {policy " + policy + "} {purge Purged 20 messages}]"
				if got != want {
					t.Errorf("%s, %d s:\ngot  %s\nwant %s", path, age, got, want)
				}
			}
		}
		if got := fmt.Sprint(get[object](f, fmt.Sprint("/api/charts?at=", full))["queues"]); got != "[map[name:q ready:20 unacked:0 vhost:/ waiting:0]]" {
			t.Errorf("deepest queues: %s", got)
		}

		const ranges = "?lengths_age=40&lengths_incr=10&msg_rates_age=40&msg_rates_incr=10"
		samples := func(of any, name string) (values []any) {
			for _, s := range slices.Backward(of.(object)[name+"_details"].(object)["samples"].([]any)) {
				values = append(values, s.(object)["sample"])
			}
			return values
		}
		queue, overview := get[object](f, "/api/queues/%2F/q"+ranges), get[object](f, "/api/overview"+ranges)
		for _, pair := range [][2]any{{queue, queue["message_stats"]}, {overview["queue_totals"], overview["message_stats"]}} {
			if got := fmt.Sprint(samples(pair[0], "messages"), samples(pair[1], "publish")); got != "[0 0 10 20 0] [0 0 10 20 20]" {
				t.Errorf("samples: %s", got)
			}
		}

		for _, query := range []string{"age=0", "age=604801", "age=x", "at=-1", "at=x"} {
			f.want(400, "GET", "/api/charts?"+query, "")
		}
		f.want(404, "GET", "/api/charts/%2F/missing", "")
	})
}

func TestAQueueAtItsLengthLimitDoesNotGrow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.want(201, "PUT", "/api/queues/%2F/q", `{"arguments":{"x-max-length":5}}`)
		for range 20 {
			f.publish("q", "m")
			time.Sleep(time.Second)
		}
		q := get[object](f, "/api/queues/%2F/q")
		in := q["message_stats"].(object)["publish_details"].(object)["rate"].(float64)
		if growth := q["messages_details"].(object)["rate"]; growth != 0.0 || in < 0.7 {
			t.Errorf("growth %v/s with %v/s in", growth, in)
		}
	})
}

func TestChartsShowWaitingMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.want(201, "PUT", "/api/queues/%2F/q", `{"durable":true}`)
		time.Sleep(time.Second)
		for _, delay := range []int{10_000, 3_600_000, 3_600_000} {
			f.want(200, "POST", "/api/exchanges/%2F/amq.default/publish", fmt.Sprintf(
				`{"properties":{"headers":{"x-opt-delivery-delay":%d}},"routing_key":"q","payload":"x","payload_encoding":"string"}`, delay))
		}
		time.Sleep(20 * time.Second)
		f.want(200, "POST", "/api/queues/%2F/q/waiting/cancel", `{"all":true}`)
		time.Sleep(5 * time.Second)
		for _, path := range []string{"/api/charts", "/api/charts/%2F/q"} {
			c := get[chart](f, path)
			if got, want := fmt.Sprint(c.Waiting, c.Ready), "[0 0 3 3 2 2 0 0] [0 0 0 0 1 1 1 1]"; got != want {
				t.Errorf("%s: waiting and ready are %s, want %s", path, got, want)
			}
		}
	})
}
