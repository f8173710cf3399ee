package protocoltest_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

const offsetsPath = "stream-offsets/%2F/events"

func (s *streamSite) hasLimitFinding(kind, text string) bool {
	var all []api.Finding
	s.API().Call(s.t, "GET", "/api/attention", nil, &all)
	return slices.ContainsFunc(all, func(f api.Finding) bool { return f.Kind == kind && strings.Contains(f.Text, text) })
}

func (s *streamSite) listOffsets() (lines []string) {
	var all []api.StoredOffset
	s.API().Call(s.t, "GET", "/api/"+offsetsPath, nil, &all)
	for _, o := range all {
		lines = append(lines, fmt.Sprint(o.Name, " ", o.Protocol, " ", o.Offset))
	}
	return lines
}

func (s *streamSite) deleteTracking(path string) (d api.TrackingDeletion) {
	s.API().Call(s.t, "DELETE", "/api/"+path, nil, &d)
	return d
}

func (s *streamSite) objectMemory() int {
	var host struct {
		Used int `json:"millrace_object_memory"`
	}
	s.API().Call(s.t, "GET", "/api/vhosts/%2F", nil, &host)
	return host.Used
}

func TestManyNamedPublishersStoreNothingTwice(t *testing.T) {
	s := startStreams(t, map[string]string{"max-length-bytes": "20000", "stream-max-segment-size-bytes": "10000"})
	devices := testsize.Pick(3000, 100_000, 100_000)
	s.dial().PublishAsDevices(events, 0, devices, 7)
	s.inEveryLife(func() {
		s.dial().PublishAsDevices(events, 0, devices, 7)
		s.dial().PublishAsDevices(events, 0, 10, 8)
		equal(t, "messages", s.resolve(wire.StartNext), devices+10)
	})
}

func TestNewPublishersAreRefusedWhenMemoryIsShort(t *testing.T) {
	s := startStreams(t, nil)
	empty := s.objectMemory()
	s.dial().PublishAsDevices(events, 0, 2000, 7)
	used := s.objectMemory()
	s.API().Call(t, "PUT", "/api/vhost-limits/%2F/max-object-memory", map[string]int{"value": used + used/20}, nil)
	last := func(device string) uint64 { return s.dial().Must(wire.QuerySequence, device, events).Uint64() }
	s.inEveryLife(func() {
		s.dial().WantCode(wire.PreconditionFailed, wire.DeclarePublisher, uint8(0), "new", events)
		s.dial().Must(wire.DeclarePublisher, uint8(0), "device-0", events)
		equal(t, "last ids", []uint64{last("device-0"), last("device-1999")}, []uint64{7, 7})
		equal(t, "memory", s.objectMemory(), used)
	})
	s.deleteTracking("stream-sequences/%2F/events?keep=1")
	s.inEveryLife(func() { equal(t, "last ids", []uint64{last("device-1998"), last("device-1999")}, []uint64{0, 7}) })
	s.dial().Must(wire.DeclarePublisher, uint8(0), "new", events)
	equal(t, "forgotten", s.deleteTracking("stream-sequences/%2F/events?keep=0").Deleted, 1)
	equal(t, "memory", s.objectMemory(), empty)
}

func TestFullStreamRefusesANewOffsetAndKeepsTheOthers(t *testing.T) {
	s := startStreams(t, nil)
	pods := make([]*streamtest.Client, 200)
	for i := range pods {
		pods[i] = s.dial()
	}
	for n := range queue.MaxStoredOffsets {
		pods[0].Check(pods[n%len(pods)].Send(wire.StoreOffset, fmt.Sprint("pod-", n), events, uint64(n)))
	}
	for _, c := range pods {
		c.Must(wire.StreamStats, events)
	}
	equal(t, "the early warning", s.hasLimitFinding("limit-near", "stored offsets"), true)
	pods[0].Must(wire.QueryOffset, "pod-0", events)
	pods[0].Check(pods[0].Send(wire.StoreOffset, "new", events, uint64(0)))
	if _, err := pods[0].Expect(wire.Close); err != nil {
		t.Errorf("the client was not told: %v", err)
	}
	s.inEveryLife(func() {
		c := s.dial()
		c.WantCode(wire.NoOffset, wire.QueryOffset, "new", events)
		c.Must(wire.QueryOffset, "pod-0", events)
	})
	s.deleteTracking(offsetsPath + "?prefix=pod-")
	equal(t, "the early warning", s.hasLimitFinding("limit-near", "stored offsets"), false)
}

func TestOperatorSetsAndDeletesOffsetsOfBothProtocols(t *testing.T) {
	s := startStreams(t, map[string]string{"max-length-bytes": "2000", "stream-max-segment-size-bytes": "1000"})
	empty, p := s.objectMemory(), s.publisher("")
	for first := 0; first < 300; first += 100 {
		p.Publish(numbered(first, first+100)...)
	}
	for _, protocol := range []string{"stream", "amqp"} {
		s.API().Call(t, "PUT", "/api/"+offsetsPath, map[string]any{"name": "billing", "offset": 298, "protocol": protocol}, nil)
		s.API().Call(t, "PUT", "/api/"+offsetsPath, map[string]any{"name": "gone", "offset": 5, "protocol": protocol}, nil)
	}
	s.API().Call(t, "PUT", "/api/"+offsetsPath, map[string]any{"name": queue.CopyNotes + "note", "offset": 5}, nil)
	s.Server = s.Restart(t) // a snapshot now has them all
	s.amqp().WantReady(events, 100)
	for _, dryRun := range []string{"true", "false"} {
		equal(t, "expired", s.deleteTracking(offsetsPath+"?prefix=&expired=true&dry_run="+dryRun).Deleted, 2)
	}
	equal(t, "notes of a copy", s.deleteTracking(offsetsPath+"?prefix=millrace").Deleted, 1)
	s.inEveryLife(func() {
		equal(t, "offsets", s.listOffsets(), []string{"billing amqp 298", "billing stream 298"})
		equal(t, "stored offset", s.dial().Must(wire.QueryOffset, "billing", events).Uint64(), 298)
	})
	c := s.amqp()
	c.NewConsumer(events, brokertest.ConsumerSpec{Tag: "billing"}).WantBodies("m298", "m299")
	equal(t, "deletion", s.deleteTracking(offsetsPath+"?name=billing"), api.TrackingDeletion{Deleted: 1, InUse: 1})
	s.dial().WantCode(wire.NoOffset, wire.QueryOffset, "billing", events)
	c.Must(c.Cancel("billing", false))
	equal(t, "deletion", s.deleteTracking(offsetsPath+"?name=billing").Deleted, 1)
	equal(t, "memory", s.objectMemory(), empty)
	s.dial().Must(wire.Delete, events)
	s.API().Call(t, "POST", "/api/undo/%2F", map[string]any{"queue": events}, nil)
	s.inEveryLife(func() { equal(t, "offsets", s.listOffsets(), nil) })
}

func TestOnlyRandomConsumerTagsAreForgotten(t *testing.T) {
	s := startStreams(t, nil)
	c := s.amqp()
	for n := range queue.MaxRandomPlaces + 2 {
		tag := fmt.Sprintf("ctag1.%032x", n)
		if n == 0 {
			tag = "billing"
		}
		c.NewConsumer(events, brokertest.ConsumerSpec{Tag: tag})
		c.Must(c.Cancel(tag, false))
	}
	equal(t, "the warning", s.hasLimitFinding("limit-evicted", "consumer tags"), true)
	offsets := s.listOffsets()
	equal(t, "offsets", []any{len(offsets), offsets[0]}, []any{queue.MaxRandomPlaces + 1, "billing amqp 0"})
}

func TestNearlyReachedLimitsNeedAttention(t *testing.T) {
	s := startStreams(t, nil)
	s.amqp()
	for path, text := range map[string]string{
		"vhost-limits/%2F/max-queues":      "queues of the virtual host",
		"vhost-limits/%2F/max-connections": "connections of the virtual host",
		"user-limits/guest/max-queues":     "queues of user 'guest'",
		"user-limits/guest/max-channels":   "channels of user 'guest'",
	} {
		for _, limit := range []int{1, 10} {
			s.API().Call(t, "PUT", "/api/"+path, map[string]int{"value": limit}, nil)
			equal(t, fmt.Sprint("the warning for ", path, " ", limit), s.hasLimitFinding("limit-near", text), limit == 1)
		}
	}
}
