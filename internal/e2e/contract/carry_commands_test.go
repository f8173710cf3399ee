package contract

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// commandWays are the carriers that a user runs: moves, stream copies and files.
func commandWays() (ways []wayAcross) {
	for _, direction := range []string{"push", "pull"} {
		unrouted := because("messages go straight to their queue", "forbidden topic", "no route")
		streams := maps.Clone(unrouted)
		if streams["full"] = "a stream is never full"; stockPeers && direction == "push" {
			streams["large body"] = "RabbitMQ's size limit does not apply to the stream protocol"
		}
		ways = append(ways,
			wayAcross{name: "move " + direction, command: "move", pulls: direction == "pull", open: openMove, notFor: unrouted},
			wayAcross{name: "stream copy " + direction, command: "move", pulls: direction == "pull", open: openStreamCopy, notFor: streams})
	}
	send := because("a file has no properties and no route", "large header", "foreign user", "no route")
	receive := maps.Clone(send)
	send["forbidden topic"] = "the broker takes any name"
	maps.Copy(receive, because("only the sender meets the broker's limits", "large body", "full"))
	return append(ways,
		wayAcross{name: "file send", command: "file send", needsMillrace: true, open: openFileSend, notFor: send},
		wayAcross{name: "file receive", command: "file receive", needsMillrace: true, open: openFileReceive, notFor: receive})
}

// job is a command that runs in the background, and may be run again.
type job struct {
	c      *crossing
	args   []string
	latest *proc.Process
}

func (j *job) start() {
	if j.latest != nil {
		j.latest.Wait(*carryTimeout)
	}
	j.latest = brokertest.StartProcess(j.c.t, exec.Command(brokertest.Binary(j.c.t), j.args...))
}

// failure returns the output of a run that has failed.
func (j *job) failure() string {
	if j.latest == nil || j.latest.Running() || j.latest.Wait(*carryTimeout) == 0 {
		return ""
	}
	return j.latest.Output.String()
}

// named returns the bodies of the parcels whose numbers the failure gives.
func (j *job) named(pattern string) (bodies []string) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(j.failure(), -1) {
		n, _ := strconv.Atoi(match[1])
		bodies = append(bodies, j.c.sent[n].body())
	}
	return bodies
}

// drive makes the job the carrier's engine. The flag is the setting that changes.
func (j *job) drive(k carrier, flag string) carrier {
	k.start, k.resume, k.trouble, k.retry = j.start, j.start, j.failure, func() {}
	k.change = func() { j.args = append(j.args, flag) }
	return k
}

// reach returns a site's address, or that of the proxy if the site is the peer.
func (c *crossing) reach(s *brokertest.Site, address string) string {
	if s == c.peer {
		return c.via(address)
	}
	return address
}

func openMove(c *crossing) carrier {
	k, source := c.betweenQueues("classic"), c.from.Connect(c.t, c.vhost)
	source.Bind(source.Declare("to", brokertest.QueueSpec{Durable: true}), "#", "from", nil)
	j := &job{c: c, args: []string{"move", "to", "--from-url", c.uri(c.reach(c.from, c.from.AMQP)), "--to-url", c.uri(c.reach(c.to, c.to.AMQP))}}
	k.repeats = 500
	k.setAside = func() []string {
		queue := "to"
		if failure := j.failure(); failure == "" {
			return nil
		} else if strings.Contains(failure, "set-aside.move.to") {
			queue = "set-aside.move.to"
		}
		return bodiesIn(source.Chan, queue, false)
	}
	return j.drive(k, "--declare")
}

func openStreamCopy(c *crossing) carrier {
	k, target := c.betweenQueues("stream"), c.to.Connect(c.t, c.vhost)
	target.Declare("from", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-queue-type": "stream"}})
	target.Must(target.Qos(1000, 0, false)) // more than a cell sends
	deliveries, err := target.Channel.Consume("from", "", false, false, false, false, amqp.Table{"x-stream-offset": "first"})
	target.Must(err)
	bodies := make(chan string, 1000)
	go func() {
		for m := range deliveries {
			bodies <- string(m.Body)
		}
	}()
	k.arrived = func() (arrived []string) {
		for range len(bodies) {
			arrived = append(arrived, <-bodies)
		}
		return arrived
	}
	j := &job{c: c, args: []string{
		"move", "from", "--streams", "--from-url", c.uri(c.from.AMQP), "--to-url", c.uri(c.to.AMQP),
		"--from-stream", c.reach(c.from, c.from.StreamAddress(c.t)), "--to-stream", c.reach(c.to, c.to.StreamAddress(c.t)),
	}}
	source := c.from.Connect(c.t, c.vhost)
	k.setAside = func() (bodies []string) { // RabbitMQ's offsets have gaps, so they are not the parcels' numbers
		ch := source.NewChannel()
		defer ch.Close()
		ch.Prefetch(1)
		for _, match := range regexp.MustCompile(`offset (\d+) set aside`).FindAllStringSubmatch(j.failure(), -1) {
			offset, err := strconv.ParseInt(match[1], 10, 64)
			ch.Must(err)
			m := ch.NewConsumer("from", brokertest.ConsumerSpec{Args: amqp.Table{"x-stream-offset": offset}}).Next()
			bodies = append(bodies, string(m.Body))
		}
		return bodies
	}
	return j.drive(k, "--declare")
}

// writeFiles makes a file of each parcel, whose name is its number.
func (c *crossing) writeFiles(folder string, parcels []parcel) (paths []string) {
	for _, p := range parcels {
		path := filepath.Join(folder, strconv.Itoa(p.number))
		if err := os.WriteFile(path, []byte(p.body()), 0o600); err != nil {
			c.t.Fatal(err)
		}
		paths = append(paths, path)
	}
	return paths
}

// receivedFiles returns the contents of the files that a receiver reports.
func (c *crossing) receivedFiles(folder, output string) (bodies []string) {
	for _, match := range regexp.MustCompile(`received (\d+) `).FindAllStringSubmatch(output, -1) {
		body, err := os.ReadFile(filepath.Join(folder, match[1]))
		if err != nil {
			c.t.Fatal(err)
		}
		bodies = append(bodies, string(body))
	}
	return bodies
}

func openFileSend(c *crossing) carrier {
	outgoing, incoming := c.t.TempDir(), c.t.TempDir()
	command, j := []string{"file", "send", "to", "--url", c.uri(c.via(c.peer.AMQP))}, &job{c: c}
	k := j.drive(c.betweenQueues("classic"), "")
	c.peer.Put(c.t, "/api/operator-policies/"+c.vhost+"/size", settings{"pattern": `\.file-`, "definition": settings{"max-length-bytes": c.limit * 5 / 4}})
	var paths []string
	k.put = func(parcels ...parcel) { paths = append(paths, c.writeFiles(outgoing, parcels)...) }
	k.change = func() { command = append(command, "--json") }
	k.start = func() {
		if j.latest != nil && j.latest.Wait(*carryTimeout) != 0 {
			j.start()
		}
		if len(paths) > 0 {
			j.args, paths = slices.Concat(command, paths), nil
			j.start()
		}
	}
	k.resume = k.start
	k.arrived = func() []string {
		return c.receivedFiles(incoming, brokertest.Run(c.t, "file", "receive", "to", incoming, "--url", c.uri(c.peer.AMQP)).Stdout)
	}
	k.setAside = func() []string { return j.named(`(\d+) is not sent`) }
	return k
}

// openFileReceive forbids a parcel by giving its name to a folder.
func openFileReceive(c *crossing) carrier {
	outgoing, incoming := c.t.TempDir(), c.t.TempDir()
	j := &job{c: c, args: []string{"file", "receive", "to", incoming, "--url", c.uri(c.via(c.peer.AMQP))}}
	k, must := j.drive(c.betweenQueues("classic"), "--force"), c.peer.Connect(c.t, c.vhost).Must
	var taken []string
	k.put = func(parcels ...parcel) {
		for _, p := range parcels {
			if path := filepath.Join(incoming, strconv.Itoa(p.number)); p.odd {
				taken = append(taken, path)
				must(os.Mkdir(path, 0o700))
			}
		}
		c.peer.Millrace.Operate(c.t, append([]string{"file", "send", "to", "--vhost", c.vhost}, c.writeFiles(outgoing, parcels)...)...)
	}
	k.forbid = func() func() {
		return func() {
			for _, path := range taken {
				must(os.Remove(path))
			}
		}
	}
	earlier, reported := "", 0
	k.resume = func() {
		j.latest.Wait(*carryTimeout)
		earlier += j.latest.Output.String()
		j.start()
	}
	k.arrived = func() []string {
		bodies := c.receivedFiles(incoming, earlier+j.latest.Output.String())[reported:]
		reported += len(bodies)
		return bodies
	}
	k.setAside, k.repeats = func() []string { return j.named(`(\d+) exists`) }, 1
	return k
}
