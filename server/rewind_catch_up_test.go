package server_test

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

// site is a running server with a channel in confirm mode.
type site struct {
	*rig.Server
	*brokertest.Client
	t *testing.T
}

func start(t *testing.T, cfg server.Config) *site {
	t.Helper()
	cfg.KeepUnroutable, cfg.RetainBytes = true, 1<<30
	s := &site{Server: rig.Start(t, rig.Options{Config: cfg}), t: t}
	s.Client = (&brokertest.Broker{URL: "amqp://guest:guest@" + s.AMQP}).Connect(t)
	s.ConfirmMode()
	return s
}

func (s *site) data() string { return s.Server.Config.Data }

// backUp returns a backup, and the site after a restart.
func (s *site) backUp() (backup string, again *site) {
	s.t.Helper()
	s.Must(s.Shutdown())
	backup = filepath.Join(s.t.TempDir(), "backup")
	_, err := server.BackupFolder(s.t.Context(), s.data(), backup, "test", slog.New(slog.DiscardHandler))
	s.Must(err)
	return backup, start(s.t, server.Config{Data: s.data()})
}

// replace stops the site, and starts another on a copy of a backup after prepare has seen that copy.
func (s *site) replace(backup string, prepare func(data string) error) *site {
	s.t.Helper()
	s.Must(s.Shutdown())
	data := s.t.TempDir()
	s.Must(os.CopyFS(data, os.DirFS(backup)))
	s.Must(prepare(data))
	return start(s.t, server.Config{Data: data})
}

// rebuild restarts the site without its index.
func (s *site) rebuild() *site {
	s.t.Helper()
	s.Must(s.Shutdown())
	s.Must(os.RemoveAll(filepath.Join(s.data(), "index")))
	return start(s.t, server.Config{Data: s.data()})
}

func (s *site) declare(name string, args amqp.Table) {
	s.t.Helper()
	_, err := s.QueueDeclare(name, true, false, false, false, args)
	s.Must(err)
}

func (s *site) publish(queue string, bodies ...string) {
	s.t.Helper()
	for _, body := range bodies {
		s.SendConfirmed("", queue, brokertest.Persistent(body))
	}
}

// wantFlag consumes the next message of a queue.
func (s *site) wantFlag(queue, body string, redelivered bool) {
	s.t.Helper()
	var d amqp.Delivery
	brokertest.Eventually(s.t, "a message in "+queue, func() (found bool) {
		var err error
		d, found, err = s.Get(queue, true)
		s.Must(err)
		return found
	})
	if string(d.Body) != body || d.Redelivered != redelivered {
		s.t.Errorf("%s: got %q with redelivered %v, want %q with %v", queue, d.Body, d.Redelivered, body, redelivered)
	}
}

// read checks the messages of a stream from an offset on, and returns the offset after them.
func (s *site) read(stream string, from int64, bodies ...string) (next int64) {
	s.t.Helper()
	ch := s.NewChannel()
	ch.Prefetch(100)
	got := ch.NewConsumer(stream, brokertest.ConsumerSpec{Args: amqp.Table{"x-stream-offset": from}}).WantBodies(bodies...)
	return got[len(got)-1].Headers["x-stream-offset"].(int64) + 1
}

func (s *site) device(id string) (c *mqtttest.Client, present bool) {
	s.t.Helper()
	plain, _, _ := s.MQTTAddrs()
	c = mqtttest.DialClient(s.t, plain[0].String(), mqtt.V311, time.Minute)
	return c, c.Connect(id, mqtttest.Stored, mqtttest.Login("guest", "guest"))
}

var stream = amqp.Table{"x-queue-type": "stream"}

func TestEveryRewindFlagsMessagesAndSkipsOffsets(t *testing.T) {
	for name, prepare := range map[string]func(data string) error{
		"restore":            groupdir.MarkRestored,
		"recovery or repair": groupdir.MarkRewound,
		"backup started where it is": func(data string) error {
			return os.WriteFile(filepath.Join(data, groupdir.Manifest), nil, 0o600)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := start(t, server.Config{})
			s.declare("classic", nil)
			s.declare("quorum", amqp.Table{"x-queue-type": "quorum"})
			s.declare("events", stream)
			s.publish("classic", "saved")
			s.publish("quorum", "saved")
			s.publish("events", "saved")
			backup, s := s.backUp()
			s.wantFlag("classic", "saved", false)
			s.publish("events", "lost 1", "lost 2")
			s.declare("later", stream)
			s.publish("later", "lost")
			next, nextLater := s.read("events", 0, "saved", "lost 1", "lost 2"), s.read("later", 0, "lost")

			s = s.replace(backup, prepare)
			s.declare("later", stream)
			s = s.rebuild() // the second start changes nothing, and the log alone has the result
			for _, queue := range []string{"classic", "quorum", "events", "later"} {
				s.publish(queue, "new")
			}
			s.Must(s.Shutdown())
			s = start(t, server.Config{Data: s.data()})
			for _, queue := range []string{"classic", "quorum"} {
				s.wantFlag(queue, "saved", true)
				s.wantFlag(queue, "new", false)
			}
			s.read("events", 0, "saved", "new")
			s.read("later", nextLater, "new")
			next = s.read("events", next, "new")

			s = s.replace(backup, prepare)
			s.publish("events", "after the second")
			s.read("events", next, "after the second")
		})
	}
}

func TestCopiesOfRestoredMessagesAreFlagged(t *testing.T) {
	t.Parallel()
	s := start(t, server.Config{})
	s.declare("work", nil)
	s.declare("second", amqp.Table{"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work"})
	s.declare("first", amqp.Table{"x-max-length": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "second"})
	s.publish("first", "saved")
	backup, s := s.backUp()

	s = s.replace(backup, groupdir.MarkRestored)
	s.publish("first", "new")
	s.wantFlag("work", "saved", true)
	s.publish("first", "newer")
	s.wantFlag("work", "new", false)
}

func TestCopiesOfRestoredMessagesKeepTheirFlagThroughRestarts(t *testing.T) {
	t.Parallel()
	s := start(t, server.Config{})
	chain := []string{"first", "second", "third", "work"}
	s.declare("work", nil)
	for i, name := range chain[:3] {
		s.declare(name, amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": chain[i+1]})
	}
	s.publish("first", "saved")
	backup, s := s.backUp()

	s = s.replace(backup, groupdir.MarkRestored)
	s.publish("first", "new")
	for i, name := range chain[:3] {
		for range 2 {
			s.Must(s.Fetch(name).Reject(false))
		}
		s.WantReady(chain[i+1], 2)
		s.Must(s.Shutdown())
		s = start(t, server.Config{Data: s.data()})
	}
	s.wantFlag("work", "saved", true)
	s.wantFlag("work", "new", false)
}

func TestMessagesFromTheRestoredHistoryAreFlagged(t *testing.T) {
	t.Parallel()
	s := start(t, server.Config{})
	s.declare("purged", nil)
	s.publish("purged", "saved")
	s.publish("rescued", "saved")
	_, err := s.QueuePurge("purged", false)
	s.Must(err)
	backup, s := s.backUp()

	s = s.replace(backup, groupdir.MarkRestored)
	s.publish("rescued", "new")
	s.declare("rescued", nil)
	s.API().Call(t, "POST", "/api/rescue/%2F", map[string]any{"exchange": "", "routing_key": "rescued"}, nil)
	s.API().Call(t, "POST", "/api/undo/%2F", map[string]any{"queue": "purged"}, nil)
	s.wantFlag("rescued", "saved", true)
	s.wantFlag("rescued", "new", false)
	s.wantFlag("purged", "saved", true)
}

func TestRestoredScheduledMessageMayHaveBeenReleased(t *testing.T) {
	t.Parallel()
	s := start(t, server.Config{})
	s.declare("jobs", nil)
	m := brokertest.Persistent("tomorrow")
	m.Headers = amqp.Table{"x-opt-delivery-time": time.Now().Add(24 * time.Hour).UnixMilli()}
	s.SendConfirmed("", "jobs", m)
	backup, s := s.backUp()

	s = s.replace(backup, groupdir.MarkRestored)
	s.API().Call(t, "POST", "/api/queues/%2F/jobs/waiting/release", map[string]any{"all": true}, nil)
	s.wantFlag("jobs", "tomorrow", true)
}

func TestRestoredSessionTakesANewMessageWithAnOldIdentifier(t *testing.T) {
	t.Parallel()
	s := start(t, server.Config{})
	s.declare("readings", nil)
	s.Must(s.QueueBind("readings", "meter", "amq.topic", false, nil))
	meter, _ := s.device("meter")
	meter.BeginPublish(mqtt.Publish{QoS: 2, ID: 7, Topic: []byte("meter"), Payload: []byte("old")})
	backup, s := s.backUp()

	s = s.replace(backup, groupdir.MarkRestored)
	meter, present := s.device("meter")
	if !present {
		t.Error("the session is gone")
	}
	meter.Publish(mqtt.Publish{QoS: 2, ID: 7, Topic: []byte("meter"), Payload: []byte("new")})
	s.WantBodies("readings", "old", "new")
}

func TestRestoredSessionReleasesAnIdentifierBeforeItIsUsed(t *testing.T) {
	t.Parallel()
	s := start(t, server.Config{})
	valve, _ := s.device("valve")
	valve.Subscribe(mqtttest.Filter("valve", 2))
	backup, s := s.backUp()

	for _, answers := range []bool{true, false} {
		s = s.replace(backup, groupdir.MarkRestored).rebuild()
		sender, _ := s.device("sender")
		sender.Publish(mqtt.Publish{QoS: 2, Topic: []byte("valve"), Payload: []byte("open")})
		valve, _ = s.device("valve")
		valve.Expect(mqtt.PUBREL) // the connection breaks before the client acts on it

		s = s.rebuild()
		valve, _ = s.device("valve")
		var released []uint16
		for len(released) < 63 || len(released) == 63 && released[0] >= 64 { // the first block has no identifier 0
			release, err := mqtt.ParseAck(valve.Expect(mqtt.PUBREL), mqtt.V311)
			s.Must(err)
			if released = append(released, release.ID); answers {
				valve.Ack(mqtt.PUBCOMP, release.ID)
			}
		}
		for i := 0; i < 2 && !answers; i++ {
			valve.Send(mqtt.AppendPing(nil, mqtt.PINGREQ))
			valve.Expect(mqtt.PINGRESP)
		}
		first := valve.Message()
		if !slices.Contains(released, first.ID) || string(first.Payload) != "open" {
			t.Fatalf("PUBRELs of %d come before %q with identifier %d", released, first.Payload, first.ID)
		}

		// The client may have this message now, so a PUBREL before the repeat would make it a second one.
		s = s.rebuild()
		valve, _ = s.device("valve")
		if m := valve.Message(); !m.Dup || m.ID != first.ID {
			t.Fatalf("the repeat has DUP %v and identifier %d", m.Dup, m.ID)
		}
		valve.Ack(mqtt.PUBREC, first.ID)
		valve.ExpectAck(mqtt.PUBREL, first.ID)
	}
}

func TestReplayResumesAfterRestoresWithoutSkipping(t *testing.T) {
	t.Parallel()
	s := start(t, server.Config{})
	resume := func(from int64, bodies ...string) (next int64) {
		t.Helper()
		got := s.NewChannel().NewConsumer("jobs", brokertest.ConsumerSpec{Args: amqp.Table{"x-replay-from": from}}).WantBodies(bodies...)
		return got[len(got)-1].Headers["x-record"].(int64) + 1
	}
	s.declare("jobs", nil)
	s.publish("jobs", "saved")
	next := resume(1, "saved")
	for round := range 2 {
		var backup string
		backup, s = s.backUp()
		lost := slices.Repeat([]string{"lost"}, 50)
		s.publish("jobs", lost...)
		next = resume(next, lost...)
		for restore := range 2 {
			s = s.replace(backup, groupdir.MarkRestored).rebuild()
			var fresh []string
			for i := range 60 {
				fresh = append(fresh, fmt.Sprint(round, restore, i))
			}
			s.publish("jobs", fresh...)
			next = resume(next, fresh...)
			s.publish("jobs", "one more")
			next = resume(next, "one more")
		}
	}
}

func TestStartWithRepairIsARewindOnlyIfRecordsAreLost(t *testing.T) {
	t.Parallel()
	s := start(t, server.Config{})
	s.declare("jobs", nil)
	s.publish("jobs", "first", "second")
	s.Must(s.Shutdown())
	s = start(t, server.Config{Data: s.data(), Repair: true})
	s.wantFlag("jobs", "first", false)
	s = s.rebuild()
	s.Must(s.Shutdown())
	s.Must(os.Remove(brokertest.SegmentFiles(t, s.data())[1])) // each start has begun a file
	start(t, server.Config{Data: s.data(), Repair: true}).wantFlag("jobs", "second", true)
}
