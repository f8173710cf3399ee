package protocoltest_test

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	"github.com/millrace-mq/millrace/internal/sys/platform"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

// withBacklog starts a server whose stream has n records of mixed sizes and protocols, in sealed files.
func withBacklog(t *testing.T, n int, damaged string) (s *streamSite, all []string) {
	t.Parallel()
	s = &streamSite{rig.Start(t, rig.Options{Config: server.Config{SegmentSize: 1 << 20, RetainBytes: 1 << 30}}), t}
	s.dial().Must(wire.Create, events, 0)
	p, other := s.publisher(""), s.amqp()
	for i := range n {
		all = append(all, strings.Repeat(fmt.Sprintf("<%03d>", i), []int{9000, 60_000, 1, 1000, 4000}[i%5]))
		if i%3 == 0 {
			other.SendConfirmed("", events, brokertest.Persistent(all[i]))
		} else {
			p.Publish(streamtest.Entry(0, streamtest.Data(all[i])))
		}
	}
	other.Disconnect()
	p.Check(s.Shutdown())
	if damaged != "" {
		brokertest.EditFile(t, brokertest.FirstSegment(t, s.Server.Config.Data), func(data []byte) { data[bytes.Index(data, []byte(damaged))+5000]++ })
	}
	s.Server = s.Restart(t)
	return s, all
}

func TestReplayFromFilesSkipsADamagedRecord(t *testing.T) {
	s, all := withBacklog(t, 30, "<005>")
	got, _ := s.dial().Read(events, 0, len(all)-1, nil)
	equal(t, "the sound messages arrive", slices.Equal(got, slices.Delete(all, 5, 6)), true)
	info, err := os.Stat(brokertest.FirstSegment(t, s.Server.Config.Data))
	equal(t, "stat", err, nil)
	equal(t, "the file is marked as sent", info.Mode()&fs.ModeSticky != 0, platform.HasSendFile)
}

func TestStalledReplayGoesOnWhenItsFilesCannotBeOpened(t *testing.T) {
	s, all := withBacklog(t, 150, "")
	stalled := s.dial()
	stalled.Must(wire.Subscribe, uint8(0), events, wire.Start{Kind: wire.StartFirst}, uint16(1000), 0)
	s.want(0, all...) // meanwhile the socket fills
	log := filepath.Dir(brokertest.FirstSegment(t, s.Server.Config.Data))
	files, err := filepath.Glob(filepath.Join(log, "0*.seg"))
	stalled.Check(err)
	for _, path := range files[:len(files)-1] {
		stalled.Check(os.Remove(path))
	}
	var got []string
	for len(got) < len(all) {
		stalled.Check(streamtest.ReadChunk(stalled.Conn, 0, func(_ uint64, body string) { got = append(got, body) }))
	}
	equal(t, "all messages arrive", slices.Equal(got, all), true)
}

func TestAMQPFilterFindsItsMessagesBetweenSkippedBundles(t *testing.T) {
	s := startStreams(t, nil)
	p, all := s.publisher(""), numbered(0, 5000)
	for i := range all[:3000] {
		all[i].Filter = []byte("b")
	}
	all[1000].Filter = []byte("a")
	const annotation = "\x00\x53\x72\xc1\x1b\x02\xa3\x15x-stream-filter-value\xa1\x01a"
	all[4500] = streamtest.Entry(4500, append([]byte(annotation), streamtest.Data("inside")...))
	for some := range slices.Chunk(all, 1000) {
		p.Publish(some...)
	}
	arguments := amqp.Table{"x-stream-offset": 200, "x-stream-filter": "a"}
	got := s.amqp().NewConsumer(events, brokertest.ConsumerSpec{Args: arguments}).WantBodies("m1000", "inside")
	equal(t, "offset", got[1].Headers["x-stream-offset"], any(int64(4500)))
	arguments["x-stream-match-unfiltered"] = true
	s.amqp().NewConsumer(events, brokertest.ConsumerSpec{Args: arguments}).WantBodies(slices.Concat([]string{"m1000"}, bodies(3000, 4500), []string{"inside"}, bodies(4501, 5000))...)
}

// Converting a message that has a filter value allocates, so allocations count the conversions. The test must not run in parallel.
func TestAMQPFilterConvertsNoMessageOfASkippedBundle(t *testing.T) {
	for _, n := range []int{10_000, 100_000} {
		s := &streamSite{rig.Start(t, rig.Options{}), t}
		s.dial().Must(wire.Create, events, 0)
		p, c, all := s.publisher(""), s.amqp(), numbered(0, n+1)
		for i := range all {
			all[i].Filter = fmt.Append(nil, i/n)
		}
		for some := range slices.Chunk(all, 5000) {
			p.Publish(some...)
		}
		allocations := testing.AllocsPerRun(1, func() {
			c.NewConsumer(events, brokertest.ConsumerSpec{Args: amqp.Table{"x-stream-offset": 0, "x-stream-filter": "1"}}).WantBodies(bodies(n, n+1)...)
		})
		if allocations > 5000 {
			t.Errorf("%v allocations for %d skipped messages", allocations, n)
		}
	}
}
