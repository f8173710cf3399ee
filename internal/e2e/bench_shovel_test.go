package e2e_test

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/scorecard"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

var (
	benchShovels = flag.Bool("shovels", false, "measure Millrace's shovel beside RabbitMQ's")
	shovelRounds = flag.Int("shovels.rounds", 3, "measurements of each shovel; the median is shown")
	shovelQuorum = flag.Bool("shovels.quorum", false, "measure with quorum queues instead of classic ones")
)

const (
	shovelBody   = 1 << 10 // bytes
	shovelTarget = 5       // times RabbitMQ's rate
)

// shovelRoute is a row of the benchmark. The shovel runs on broker 0.
type shovelRoute struct {
	name, protocol string
	from, to       int
}

var shovelRoutes = []shovelRoute{
	{"queue to queue", "amqp091", 0, 0},
	{"queue to queue, protocol `local`", "local", 0, 0},
	{"to another broker", "amqp091", 0, 1},
	{"from another broker", "amqp091", 1, 0},
}

// TestShovelsAreCompared implements `make bench-shovel`. Two Millrace and two RabbitMQ brokers have their default settings, and take turns.
func TestShovelsAreCompared(t *testing.T) {
	if !*benchShovels {
		t.Skip("make bench-shovel runs it")
	}
	if *shovelRounds < 1 || *bridgeMessages < 1 {
		t.Fatal("rounds and messages must be positive")
	}
	home, a := needsRabbitMQ4(t), brokertest.NewAuthority(t)
	var products [2][2]*brokertest.Site
	for i := range 2 {
		products[0][i] = brokertest.StartSite(t, nil, "--segment-size", "64MiB")
		products[1][i] = brokertest.StartRabbitMQSite(t, home, a)
	}
	for _, route := range shovelRoutes {
		var rates, costs [2][]float64
		for range *shovelRounds {
			for i, sites := range products {
				elapsed, cpu := route.measure(t, sites)
				rates[i] = append(rates[i], float64(*bridgeMessages)/elapsed.Seconds())
				costs[i] = append(costs[i], float64(cpu.Microseconds())/float64(*bridgeMessages))
			}
		}
		ours, theirs := scorecard.Percentile(rates[0], 50), scorecard.Percentile(rates[1], 50)
		record(t, "row", route.name, fmt.Sprintf("%.0f", ours), fmt.Sprintf("%.0f", theirs), fmt.Sprintf("%.1f", ours/theirs),
			fmt.Sprintf("%.1f", scorecard.Percentile(costs[0], 50)), fmt.Sprintf("%.1f", scorecard.Percentile(costs[1], 50)))
		if ours < shovelTarget*theirs {
			missed(t, "%s: at least %d times RabbitMQ's rate", route.name, shovelTarget)
		}
	}
}

// measure fills a queue, and times a shovel from its creation until the destination has all messages. The CPU time is that of the brokers
// at both ends. Afterwards it checks that each message arrived once and in order, and left the source.
func (r shovelRoute) measure(t *testing.T, sites [2]*brokertest.Site) (elapsed, cpu time.Duration) {
	spec := classicQueue
	if *shovelQuorum {
		spec = quorumQueue
	}
	uris := [2]string{"amqp://", sites[1].URL("/")}
	from, to := sites[r.from].Connect(t, "/"), sites[r.to].Connect(t, "/")
	fillNumbered(from, "", from.Declare("source", spec), *bridgeMessages, shovelBody)
	to.Declare("destination", spec)
	shovel := shovelBetween(shovelEnd{r.protocol, uris[r.from], "source"}, shovelEnd{r.protocol, uris[r.to], "destination"})

	meter := contender.NewMeter(sites[r.from].PID(), sites[r.to].PID())
	from.Must(meter.Begin())
	start := time.Now()
	sites[0].SetParameter(t, "shovel", "/", "measured", shovel)
	brokertest.EventuallyWithin(t, 5*linkTimeout, "the end of the backlog", func() bool { return to.Ready("destination") >= *bridgeMessages })
	elapsed = time.Since(start)
	used, err := meter.End()
	from.Must(err)

	wantEachOnce(to, "destination", *bridgeMessages, shovelBody)
	from.Must(sites[0].Request("DELETE", "/api/parameters/shovel/%2F/measured", nil, nil))
	for queue, c := range map[string]*brokertest.Client{"source": from, "destination": to} {
		left, err := c.QueueDelete(queue, false, false, false)
		if err != nil || left > 0 {
			t.Fatalf("%s: %d messages are left in the %s, error: %v", sites[0].Product, left, queue, err)
		}
		c.Disconnect()
	}
	return elapsed, used.CPU
}
