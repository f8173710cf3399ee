package e2e_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// benchRides returns the flags of the loads that ride through the same fail-overs.
func benchRides(t *testing.T, c *brokertest.Cluster) map[string]string {
	var urls, mqttURLs []string
	for _, n := range c.Active() {
		urls, mqttURLs = append(urls, n.URL), append(mqttURLs, "mqtt://"+n.MQTT)
	}
	amqp := "--url " + strings.Join(urls, ",")
	mqtt := "--protocol mqtt --consumers 2 --url " + strings.Join(mqttURLs, ",")
	return map[string]string{
		"stream":    amqp + " --protocol stream --consumers 2 --stream-address " + streamAddresses(t, c),
		"QoS 0":     mqtt,
		"QoS 1":     mqtt + " --qos 1",
		"QoS 2":     mqtt + " --qos 2",
		"one queue": amqp + " --persistent --queue-name one --producers 3 --consumers 3",
		"fanout":    amqp + " --persistent --queue-name fanout --exchange fanout --queues 2 --connections 1",
	}
}

func TestBenchLosesNothingThroughKillsOfTheLeader(t *testing.T) {
	t.Parallel()
	c := brokertest.NewCluster(t)
	for _, n := range c.Nodes {
		n.Flags = append(slices.Clone(n.Flags), "--stream", brokertest.FreeAddress(t, "127.0.0.1"))
	}
	c.Start(t)
	const kills = 2
	var progress, checks []func()
	for name, flags := range benchRides(t, c) {
		var stdout, stderr brokertest.LockedBuffer
		args := strings.Fields("bench --json --reconnect --window 100 --rate 300 --duration 7s " + flags)
		seconds := filepath.Join(t.TempDir(), "seconds.csv")
		cmd := exec.Command(brokertest.Binary(t), append(args, "--csv", seconds)...)
		cmd.Stdout, cmd.Stderr = &stdout, &stderr
		bench := brokertest.StartProcess(t, cmd)
		progress = append(progress, func() {
			brokertest.Eventually(t, "a second of load", func() bool { return benchLines(seconds) > 1 || !bench.Running() })
		})
		checks = append(checks, func() {
			if code := bench.Wait(2 * brokertest.Timeout); code != 0 {
				t.Errorf("%s: exit code %d: %s%s", name, code, stderr.String(), stdout.String())
				return
			}
			wantCleanRide(t, name, stdout.String())
		})
	}
	for _, await := range progress {
		await()
	}
	for range kills {
		leader := c.AwaitReady(t)
		leader.Kill()
		c.Leader(t)
		leader.Start(t)
	}
	for _, check := range checks {
		check()
	}
}

func benchLines(csv string) int {
	text, _ := os.ReadFile(csv) // the generator may not have created it yet
	return strings.Count(string(text), "\n")
}

// wantCleanRide checks the output of 'millrace bench --json --reconnect' after at least one outage.
func wantCleanRide(t *testing.T, name, output string) {
	t.Helper()
	var run struct {
		Results []struct {
			Published, Unconfirmed, Redelivered, Queued, Unknown uint64

			Faults  struct{ Lost, Duplicated, Reordered uint64 }
			Outages []struct {
				Length      time.Duration
				Connections int
				Ongoing     bool
			}
		}
	}
	if err := json.Unmarshal([]byte(output), &run); err != nil || len(run.Results) != 1 {
		t.Fatalf("%s: %v in %s", name, err, output)
	}
	r := run.Results[0]
	t.Logf("%s: %+v", name, r)
	if r.Published == 0 || r.Faults.Lost+r.Faults.Duplicated+r.Faults.Reordered+r.Queued+r.Unknown > 0 || len(r.Outages) == 0 {
		t.Errorf("%s: want outages, and every confirmed message delivered", name)
	}
	for _, o := range r.Outages {
		if o.Length <= 0 || o.Ongoing {
			t.Errorf("%s: outage %+v", name, o)
		}
	}
}
