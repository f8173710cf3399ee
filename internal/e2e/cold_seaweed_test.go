//go:build linux

package e2e_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/seaweed"
	"github.com/millrace-mq/millrace/internal/dev/smalldisk"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	"github.com/millrace-mq/millrace/internal/wire/streamclient"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

const (
	meterSize  = 4 << 10 // of a body
	meterBatch = 4       // messages in a frame
)

// distantBucket is a SeaweedFS that adds 100 ms to each request, and the streams that use it.
type distantBucket struct {
	*seaweed.Store
	*backedUp
	streams []coldStream
	end     int // the next offset of each stream
}

func startDistantBucket(t *testing.T, streams int) *distantBucket {
	d := &distantBucket{}
	d.Store, d.backedUp = startSeaweedFS(t)
	d.SetDelay(100 * time.Millisecond)
	for i := range streams {
		d.streams = append(d.streams, coldStream{fmt.Sprint("meter-", i), meterSize})
	}
	return d
}

func (d *distantBucket) serveFlags() []string {
	return slices.Concat(withoutHistory, []string{"--backup-to", d.bucket, "--backup-key-file", d.keys, "--disk-free-limit", "10MB"})
}

// newCluster returns nodes that keep their addresses for the stream protocol, and those addresses.
func (d *distantBucket) newCluster() (c *brokertest.Cluster, addresses []string) {
	c = brokertest.NewCluster(d.t, append(d.serveFlags(), "--cluster-election-timeout", "2s")...)
	for _, n := range c.Nodes {
		address := brokertest.FreeAddress(d.t, n.Name)
		n.Flags, addresses = append(slices.Clone(n.Flags), "--stream", address), append(addresses, address)
	}
	return c, addresses
}

func (d *distantBucket) declare(localBytes int) {
	setLocalBytes(d.t, d.Broker, "%2f", "meter", localBytes)
	c := streamtest.Dial(d.t, d.StreamAddress(d.t), "/")
	for _, s := range d.streams {
		c.Must(wire.Create, s.name, 0)
	}
}

// awaitCold waits until the disks have at most some bytes of each stream.
func (d *distantBucket) awaitCold(bytes int) {
	for _, s := range d.streams {
		awaitCold(d.t, d.Broker, "%2f", s.name, bytes/meterSize)
	}
}

// publish adds some bytes to the streams, in turn and in the background. It tries the addresses until all is confirmed, and its named
// publishers repeat what was not. The result waits for that.
func (d *distantBucket) publish(bytes int, addresses ...string) (wait func()) {
	ctx, cancel := context.WithTimeout(d.t.Context(), 5*time.Minute)
	next, done := d.end, make(chan error, 1)
	d.end += (bytes/(len(d.streams)*meterBatch*meterSize) + 1) * meterBatch
	go func(end int) {
		defer cancel()
		var err error
		for attempt, pace := 0, time.Tick(100*time.Millisecond); next < end && ctx.Err() == nil; attempt++ {
			if next, err = d.publishOver(ctx, addresses[attempt%len(addresses)], next, end); err != nil {
				<-pace // pause: between attempts to connect
			}
		}
		done <- err
	}(d.end)
	return func() {
		d.t.Helper()
		check(d.t, <-done)
	}
}

// publishOver returns the first offset that is not confirmed in all streams.
func (d *distantBucket) publishOver(ctx context.Context, address string, next, end int) (int, error) {
	socket, err := net.Dial("tcp", address)
	if err != nil {
		return next, err
	}
	defer socket.Close()
	defer context.AfterFunc(ctx, func() { socket.Close() })()
	c := streamclient.New(socket, 4096, coldTimeout)
	err = c.LogIn("test", "guest", "guest", "/")
	for i := 0; i < len(d.streams) && err == nil; i++ {
		_, err = c.Call(wire.DeclarePublisher, uint8(i), "meter", d.streams[i].name)
	}
	for err == nil && next < end {
		upTo := min(end, next+meterBatch*max(100/len(d.streams), 1))
		if err = d.publishRound(c, next, upTo); err == nil {
			next = upTo
		}
	}
	return next, err
}

func (d *distantBucket) publishRound(c *streamclient.Conn, first, end int) error {
	const publisherAt = 8 // in a frame
	var frames []byte
	for batch := first; batch < end; batch += meterBatch {
		for i, s := range d.streams {
			var entries []bundle.Entry
			for n := batch; n < batch+meterBatch; n++ {
				entries = append(entries, streamtest.Entry(uint64(n), streamtest.Data(s.body(n))))
			}
			frame := streamtest.PublishFrame(entries...)
			frame[publisherAt] = byte(i)
			frames = append(frames, frame...)
		}
	}
	c.SetTimeout(coldTimeout)
	err := c.Write(frames)
	for left := (end - first) * len(d.streams); left > 0 && err == nil; {
		var f wire.Frame
		f, err = c.Expect(wire.PublishConfirm)
		f.Uint8()
		left -= int(f.Uint32())
	}
	return err
}

// readAll reads ten streams at a time. In three turns, each is read over each of the main protocols.
func (d *distantBucket) readAll(turn int) {
	began := time.Now()
	for ten := range slices.Chunk(d.streams, 10) {
		var reading sync.WaitGroup
		for i, s := range ten {
			p := coldProtocols[(i+turn)%3]
			reading.Go(func() {
				d.t.Run(s.name+" over "+p.name, func(t *testing.T) {
					p.open(t, d.Broker, s, coldQuery{window: 100}).readTo(d.end)
					d.Connect(t).WantReady(s.name, d.end)
				})
			})
		}
		reading.Wait()
	}
	d.t.Logf("read all streams in %.1f s", time.Since(began).Seconds())
}

// coldTraffic counts requests for the cold parts.
type coldTraffic struct {
	Listings, Gets, Others int
	Downloaded             int64
}

// takeTraffic returns the traffic since the last call.
func (d *distantBucket) takeTraffic() (sum coldTraffic) {
	for _, r := range d.TakeRequests() {
		switch {
		case !strings.Contains(r.Name, "/cold/"):
		case r.Lists:
			sum.Listings++
		case r.Method == http.MethodGet:
			sum.Gets++
			sum.Downloaded += r.Bytes
		default:
			sum.Others++
		}
	}
	return sum
}

// replay reads the first stream alone, which must download less than twice its size.
func (d *distantBucket) replay(p coldProtocol) {
	d.t.Run("replay over "+p.name, func(t *testing.T) {
		d.takeTraffic()
		began, size := time.Now(), int64(d.end*meterSize)
		r := p.open(t, d.Broker, d.streams[0], coldQuery{window: 500})
		r.readTo(1)
		first := time.Since(began)
		r.readTo(d.end)
		took, traffic := time.Since(began), d.takeTraffic()
		t.Logf("%.1f MB at %.1f MB/s, the first message after %d ms; %+v", float64(size)/1e6, float64(size)/1e6/took.Seconds(), first.Milliseconds(), traffic)
		if traffic.Downloaded < size/2 || traffic.Downloaded >= 2*size {
			t.Errorf("downloaded %d bytes for a mostly cold stream of %d", traffic.Downloaded, size)
		}
	})
}

func TestHundredStreamsPassFiveTimesTheDiskThroughFaultsOfSeaweedFSAndNodes(t *testing.T) {
	const diskBytes = 96 << 20
	d := startDistantBucket(t, 100)
	onSmallDisk := func() string {
		return filepath.Join(smalldisk.New(t, smalldisk.Ext4.Sized(diskBytes>>20)).Folder, "data")
	}
	dirs := []string{onSmallDisk(), onSmallDisk(), onSmallDisk(), onSmallDisk()}
	c, addresses := d.newCluster()
	for i, n := range c.Nodes {
		n.Dir = dirs[i]
	}
	began := time.Now()
	step := func(what string) {
		d.Broker = c.AwaitReady(t).Broker
		t.Logf("%3.0f s, %d MiB: %s", time.Since(began).Seconds(), d.end*len(d.streams)*meterSize>>20, what)
	}
	c.Start(t)
	step("fill the disks once")
	d.declare(64 << 10)
	d.publish(diskBytes, addresses...)()
	d.awaitCold(400 << 10)

	step("the bucket hangs")
	d.SetOutage(seaweed.Hanging)
	d.workWithoutTheBucket(c, addresses)

	step("the bucket is unreachable until the disks are full")
	d.SetOutage(seaweed.Disconnected)
	wait := d.publish(diskBytes, addresses...)
	brokertest.EventuallyWithin(t, coldTimeout, "the disk alarm", func() bool {
		return slices.ContainsFunc(c.Nodes, func(n *brokertest.Node) bool {
			return strings.Contains(n.Stderr.String(), "alarm: publishers are blocked")
		})
	})
	d.SetOutage(seaweed.None)
	wait()

	step("the leader is killed during its uploads")
	d.takeTraffic()
	wait = d.publish(diskBytes, addresses...)
	uploads := 0
	brokertest.EventuallyWithin(t, coldTimeout, "uploads", func() bool {
		uploads += d.takeTraffic().Others
		return uploads > len(d.streams)
	})
	killed := c.Leader(t)
	killed.Kill()
	c.Leader(t)
	killed.Start(t)
	wait()

	step("a node is replaced")
	wait = d.publish(2*diskBytes, addresses...)
	replaced := c.Follower(t)
	replaced.Empty(t)
	replaced.Start(t)
	wait()

	step("read on the leader, and then on the new node")
	d.awaitCold(400 << 10)
	d.readAll(0)
	d.replay(coldProtocols[0])
	d.Broker = c.Transfer(t, replaced).Broker
	d.readAll(1)

	step("all nodes are lost, and the backup is restored to a small disk")
	d.awaitUploads()
	c.Kill()
	run(t, "restore", d.bucket, "--key-file", d.keys, "--data", dirs[3])
	d.Broker = brokertest.Start(t, dirs[3], append(d.serveFlags(), withStreams...)...)
	d.readAll(2)
}

// workWithoutTheBucket checks confirms and live deliveries beside a waiting cold reader, also after a fail-over and a start.
func (d *distantBucket) workWithoutTheBucket(c *brokertest.Cluster, addresses []string) {
	work := func() {
		d.Broker = c.AwaitReady(d.t).Broker
		var live []*coldReader
		for _, p := range coldProtocols[:3] {
			p.open(d.t, d.Broker, d.streams[0], coldQuery{})
			live = append(live, p.open(d.t, d.Broker, d.streams[0], coldQuery{offset: d.end}))
		}
		d.publish(2<<20, addresses...)()
		for _, r := range live {
			r.readTo(d.end)
		}
	}
	work()
	leader := c.Leader(d.t)
	leader.Kill()
	work()
	leader.Start(d.t)
	c.Transfer(d.t, leader)
	work()
}

func TestColdReadersOfSeaweedFSDownloadLittleAndShareBoundedMemory(t *testing.T) {
	const readers, eachReads, mostMemory = 200, 5 << 20 / meterSize, 512
	d := startDistantBucket(t, 1)
	flags := slices.Concat(d.serveFlags(), withStreams, []string{"--segment-size", "16MiB"})
	d.Broker = brokertest.Start(t, t.TempDir(), flags...)
	d.declare(4 << 20)
	d.publish(256<<20, d.StreamAddress(t))()
	d.awaitCold(9 << 20)
	d.awaitUploads()
	for _, p := range coldProtocols[:3] {
		d.replay(p)
	}

	d.Broker = d.Restart(t, flags...) // for a new peak of memory
	began := time.Now()
	var steady, all sync.WaitGroup
	steady.Add(readers * 4 / 5)
	for i := range readers {
		p, stalls := coldProtocols[i%3], i%5 == 0
		q := coldQuery{offset: i * (d.end - 3*eachReads) / readers, window: 20}
		if stalls && i%3 == 0 {
			q.window = 10_000 // fills the socket
		}
		all.Go(func() {
			stall, finished := steady.Wait, func() {}
			if !stalls {
				stall, finished = finished, steady.Done
			}
			defer finished()
			t.Run(p.name, func(t *testing.T) {
				r := p.open(t, d.Broker, d.streams[0], q)
				r.readTo(q.offset + 1)
				stall()
				r.readTo(q.offset + eachReads)
			})
		})
	}
	all.Wait()
	peak := residentOf(t, d.PID()).peak
	t.Logf("%d readers of %d MiB each took %.1f s and %v; %+v", readers, eachReads*meterSize>>20, time.Since(began).Seconds(), peak, d.takeTraffic())
	if peak > mostMemory {
		t.Errorf("the broker needed %v, want at most %d MiB", peak, mostMemory)
	}
}

// clusterCosts must not depend on the size of the cold parts.
type clusterCosts struct {
	Start, FailOver, Replacement coldTraffic
	Memory                       mebibytes // of the leader after a start
	Copied                       mebibytes // the log of a replaced node
}

// renewMark has the backup's mark cover its chunks, by changing the leader. A start reads the chunks that the mark lacks. Those are at most
// 16, whatever the size of the cold parts, but reading even one takes tens of megabytes for a moment.
func (d *distantBucket) renewMark(c *brokertest.Cluster) {
	d.TakeRequests()
	d.Broker = c.Transfer(d.t, c.Follower(d.t)).Broker
	brokertest.EventuallyWithin(d.t, coldTimeout, "a new mark", func() bool {
		return slices.ContainsFunc(d.TakeRequests(), func(r seaweed.Request) bool {
			return r.Method == http.MethodPut && strings.Contains(r.Name, "/alive/")
		})
	})
	d.awaitUploads()
}

func (d *distantBucket) measureCosts(c *brokertest.Cluster) (costs clusterCosts) {
	t := d.t
	measure := func(what string, act func()) coldTraffic {
		d.takeTraffic()
		began := time.Now()
		act()
		d.Broker = c.AwaitReady(t).Broker
		t.Logf("%s: %.2f s", what, time.Since(began).Seconds())
		d.awaitUploads()
		return d.takeTraffic()
	}
	d.awaitCold(400 << 10)
	d.awaitUploads()
	for _, n := range c.Nodes {
		brokertest.EventuallyWithin(t, coldTimeout, "a small log", func() bool { return brokertest.LogBytes(t, n.Dir) < 12<<20 })
	}
	d.renewMark(c)
	c.Stop(t)
	costs.Start = measure("start", func() { c.Start(t) })
	costs.Memory = residentOf(t, d.PID()).anon
	leader := c.Leader(t)
	costs.FailOver = measure("fail-over", leader.Kill)
	leader.Empty(t)
	costs.Replacement = measure("replacement", func() { leader.Start(t) })
	costs.Copied = mebibytes(brokertest.LogBytes(t, leader.Dir)) / (1 << 20)
	t.Logf("with %d MiB: %+v", d.end*len(d.streams)*meterSize>>20, costs)
	return costs
}

func TestTenTimesTheColdDataInSeaweedFSCostsTheNodesNoMore(t *testing.T) {
	const once = 30 << 20
	d := startDistantBucket(t, 10)
	c, addresses := d.newCluster()
	c.Start(t)
	d.Broker = c.Leader(t).Broker
	d.declare(64 << 10)
	d.publish(once, addresses...)()
	small := d.measureCosts(c)
	d.publish(9*once, addresses...)()
	large := d.measureCosts(c)

	// The margins allow for an election, and for where the last log files happen to end.
	for what, pair := range map[string][2]coldTraffic{
		"start": {small.Start, large.Start}, "fail-over": {small.FailOver, large.FailOver}, "replacement": {small.Replacement, large.Replacement},
	} {
		if before, after := pair[0], pair[1]; after.Downloaded > 0 || after.Listings > before.Listings+len(d.streams) {
			t.Errorf("a %s has made the requests %+v, and %+v with a tenth of the data", what, after, before)
		}
	}
	if large.Memory > small.Memory+16 || large.Copied > small.Copied+8 {
		t.Errorf("the costs have grown from %+v to %+v", small, large)
	}
}
