package e2e_test

import (
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// withoutSamples lists the metrics that RabbitMQ samples and Millrace does not have.
var withoutSamples = []string{".disk_reads_", ".disk_writes_", ".reductions_"}

// sampled adds to found each metric in a response that has at least two samples, along with its field names.
func sampled(path string, v any, found map[string]bool) {
	switch v := v.(type) {
	case []any:
		for _, one := range v {
			sampled(path, one, found)
		}
	case map[string]any:
		if samples, ok := v["samples"].([]any); ok && len(samples) > 1 {
			found[path+" with "+strings.Join(slices.Sorted(maps.Keys(v)), ",")+" of "+strings.Join(slices.Sorted(maps.Keys(samples[0].(map[string]any))), ",")] = true
		}
		for name, one := range v {
			sampled(path+"."+name, one, found)
		}
	}
}

// useForSamples creates activity for every kind of object that the test queries, and leaves the client connected.
func useForSamples(t *testing.T, broker string) {
	conn, err := amqp.Dial(broker)
	check(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	ch, err := conn.Channel()
	check(t, err)
	_, declared := ch.QueueDeclare("sampled", true, false, false, false, nil)
	for _, err := range []error{
		declared, ch.ExchangeDeclare("sampled", "fanout", true, false, false, false, nil), ch.QueueBind("sampled", "", "sampled", false, nil),
		ch.Confirm(false), ch.Publish("sampled", "", false, false, amqp.Publishing{Body: []byte("x")}),
	} {
		check(t, err)
	}
	brokertest.Eventually(t, "the message", func() bool {
		_, ok, err := ch.Get("sampled", true)
		return ok || err != nil
	})
}

// samplesOf queries a management API with time ranges and lists the metrics that have samples.
func samplesOf(t *testing.T, api string) []string {
	found := make(map[string]bool)
	for _, path := range []string{
		"/overview", "/queues", "/queues/%2F/sampled", "/exchanges", "/exchanges/%2F/sampled", "/connections", "/channels", "/vhosts", "/vhosts/%2F",
	} {
		for _, group := range []string{"lengths", "msg_rates", "data_rates"} {
			var answer any
			text := apitest.Guest.Must(t, http.MethodGet, api+"/api"+path+"?"+url.Values{group + "_age": {"10"}, group + "_incr": {"5"}}.Encode(), nil)
			check(t, json.Unmarshal([]byte(text), &answer))
			sampled(path+" "+group+": ", answer, found)
		}
	}
	return slices.Sorted(maps.Keys(found))
}

// compareSamples polls two brokers until they return samples for the same metrics, apart from withoutSamples.
func compareSamples(t *testing.T, ours, theirs string) {
	var got, want []string
	defer func() {
		if t.Failed() {
			t.Logf("Millrace has samples of\n%s\nRabbitMQ of\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}()
	brokertest.Eventually(t, "the same samples", func() bool {
		got = samplesOf(t, ours)
		want = slices.DeleteFunc(samplesOf(t, theirs), func(line string) bool {
			return slices.ContainsFunc(withoutSamples, func(name string) bool { return strings.Contains(line, name) })
		})
		return len(got) > 0 && slices.Equal(got, want)
	})
}
