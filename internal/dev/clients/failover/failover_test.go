package failover_test

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/lane"
	"github.com/millrace-mq/millrace/internal/sys/platform"
)

var (
	changes = flag.Int("changes", 20, "how often the leader changes")
	clients []*client
)

func TestMain(m *testing.M) {
	for _, protocol := range []string{"amqp", "mqtt"} {
		flag.Func(protocol, "a client program, as NAME=COMMAND; may be repeated", func(value string) error {
			name, command, ok := strings.Cut(value, "=")
			if !ok {
				return errors.New("want NAME=COMMAND")
			}
			clients = append(clients, &client{name: name, command: command, mqtt: protocol == "mqtt"})
			return nil
		})
	}
	os.Exit(brokertest.Main(m))
}

// client is a running client program.
type client struct {
	name, command string
	mqtt          bool // it uses QoS 2, so no message may come twice

	mu        sync.Mutex
	confirmed int
	received  int // the highest number; all lower ones have come before it
	repeated  int
	fault     error // the first one
}

// start runs the program until the test ends.
func (c *client) start(t *testing.T, cluster *brokertest.Cluster) {
	cmd := exec.Command("bash", "-c", "exec "+c.command+` "$@"`, c.name)
	for _, n := range cluster.Nodes {
		if c.mqtt {
			cmd.Args = append(cmd.Args, n.MQTT)
		} else {
			cmd.Args = append(cmd.Args, n.AMQP)
		}
	}
	var stderr brokertest.LockedBuffer
	cmd.Stderr, cmd.SysProcAttr = &stderr, platform.EndWithParent(&syscall.SysProcAttr{}, syscall.SIGKILL)
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatalf("%s: %v", c.name, err)
	}
	var reading sync.WaitGroup
	reading.Go(func() {
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			c.note(lines.Text())
		}
		c.note("the program has ended")
	})
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		reading.Wait()
		_ = cmd.Wait() // it reports the kill
		if t.Failed() {
			t.Logf("%s: %d confirmed, %d received; stderr:\n%s", c.name, c.confirmed, c.received, stderr.String())
		}
	})
}

// note checks a line of the program's output. Any unknown line is a fault.
func (c *client) note(line string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.fault != nil {
		return
	}
	var event string
	var n int
	switch _, err := fmt.Sscan(line, &event, &n); {
	case err != nil, event != "confirmed" && event != "received":
		c.fault = errors.New(line)
	case event == "confirmed":
		c.confirmed = n
	case n == c.received+1:
		c.received = n
	case n > c.received:
		c.fault = fmt.Errorf("message %d came after %d: those between are lost or out of order", n, c.received)
	case c.mqtt:
		c.fault = fmt.Errorf("message %d came twice", n)
	default:
		c.repeated++
	}
}

// counts fails the test if the client has seen a fault.
func (c *client) counts(t *testing.T) (confirmed, received, repeated int) {
	t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.fault != nil {
		t.Fatalf("%s: %v", c.name, c.fault)
	}
	return c.confirmed, c.received, c.repeated
}

// awaitProgress waits until every client has had more messages confirmed than it can have in flight, and has received them.
func awaitProgress(t *testing.T, when string) {
	t.Helper()
	const more = 30
	goals := make([]int, len(clients))
	for i, c := range clients {
		confirmed, _, _ := c.counts(t)
		goals[i] = confirmed + more
	}
	for i, c := range clients {
		brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "progress of "+c.name+" "+when, func() bool {
			confirmed, received, _ := c.counts(t)
			return min(confirmed, received) >= goals[i]
		})
	}
}

func TestClientsGoThroughChangesOfLeader(t *testing.T) {
	if len(clients) == 0 {
		lane.RunByClients(t)
	}
	cluster := brokertest.StartCluster(t)
	for _, c := range clients {
		c.start(t, cluster)
	}
	awaitProgress(t, "at the start")
	for i := range *changes {
		how := []string{"kill -9", "transfer", "kill -9", "clean stop"}[i%4]
		switch how {
		case "kill -9":
			cluster.Leader(t).Kill()
		case "transfer":
			cluster.Transfer(t, nil)
		default:
			if code := cluster.Leader(t).Stop(); code != 0 {
				t.Fatalf("clean stop: exit code %d", code)
			}
		}
		awaitProgress(t, fmt.Sprintf("after change %d, a %s", i+1, how))
		cluster.Start(t)
	}
	awaitProgress(t, "at the end")
	var summary []string
	for _, c := range clients {
		_, received, repeated := c.counts(t)
		summary = append(summary, fmt.Sprintf("%s %d (%d repeated)", c.name, received, repeated))
	}
	fmt.Printf("%d changes, no message lost or out of order: %s\n", *changes, strings.Join(summary, ", "))
}

func TestFaultsAreNoticed(t *testing.T) {
	for _, test := range []struct {
		numbers     string
		mqtt, sound bool
	}{
		{"1 2 3", true, true},
		{"1 2 1 2 3", false, true},
		{"1 2 2 3", true, false},
		{"1 3", false, false},
		{"2 1", false, false},
	} {
		c := &client{mqtt: test.mqtt}
		for _, n := range strings.Fields(test.numbers) {
			c.note("received " + n)
		}
		if (c.fault == nil) != test.sound {
			t.Errorf("%+v: the fault is %v", test, c.fault)
		}
	}
}
