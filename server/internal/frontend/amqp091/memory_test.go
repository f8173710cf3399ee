package amqp091_test

import (
	"fmt"
	"net"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/transport"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
)

func (s *server) clientMemory() int64 {
	used, _ := s.broker.VHost("/").Memory.Clients.Usage()
	return used
}

func (s *server) limitClientMemory(bytes int64) {
	s.t.Helper()
	s.change(access.SetVHostLimits{VHost: "/", Limits: access.Limits{access.MaxClientMemory: bytes}})
}

func (p *peer) expectOutOfMemory() {
	p.t.Helper()
	m, ok := p.method("connection.close", 0).(*amqp.ConnectionClose)
	if !ok || m.ReplyCode != amqp.NotAllowed || !strings.Contains(m.ReplyText, "max-client-memory of vhost '/'") {
		p.t.Fatalf("got %+v, want a connection.close that names the limit", m)
	}
}

// startMessage returns the frames of a message up to its body.
func startMessage(channel uint16, queue string, size uint64) []byte {
	out := amqp.AppendMethod(nil, channel, &amqp.BasicPublish{Keys: amqp.MakeKeys("", queue)})
	return amqp.AppendFrame(out, amqp.FrameHeader, channel, amqp.AppendHeader(nil, size, &amqp.Properties{}))
}

func (p *peer) sendBody(channel uint16, size int) {
	p.t.Helper()
	piece := make([]byte, 64<<10)
	for ; size > 0; size -= len(piece) {
		p.raw(amqp.AppendFrame(nil, amqp.FrameBody, channel, piece[:min(size, len(piece))]))
	}
}

func TestConnectionGivesAllItsMemoryBack(t *testing.T) {
	s := newOwnServer(t)
	p := s.connect(t)
	p.declare(1, "q")
	p.publish(1, "", "q", "unacked")
	p.call(1, &amqp.BasicConsume{Queue: "q", ConsumerTag: "c"}, &amqp.BasicConsumeOk{ConsumerTag: "c"})
	p.expectDeliveries(1, "c:1:unacked")
	p.openChannel(2)
	p.call(2, &amqp.TxSelect{}, &amqp.TxSelectOk{})
	p.publish(2, "", "q", strings.Repeat("x", 50_000))
	p.raw(startMessage(2, "q", 1<<20))
	p.expectNothing(1)
	if used := s.clientMemory(); used < 2<<20 {
		t.Errorf("%d bytes are counted, want at least twice the unfinished message", used)
	}
	p.Socket.Close()
	<-p.ended
	if used := s.clientMemory(); used != 0 {
		t.Errorf("%d bytes are still counted", used)
	}
}

func TestOpenConnectionGivesMemoryBack(t *testing.T) {
	s := newOwnServer(t)
	p := s.connect(t)
	p.declare(1, "q")
	before := s.clientMemory()
	for range 200 {
		p.call(1, &amqp.BasicConsume{Queue: "q", ConsumerTag: "c"}, &amqp.BasicConsumeOk{ConsumerTag: "c"})
		p.call(1, &amqp.BasicCancel{ConsumerTag: "c"}, &amqp.BasicCancelOk{ConsumerTag: "c"})
		p.openChannel(2)
		p.call(2, &amqp.TxSelect{}, &amqp.TxSelectOk{})
		p.call(2, &amqp.BasicConsume{Queue: "q", ConsumerTag: "c"}, &amqp.BasicConsumeOk{ConsumerTag: "c"})
		p.call(2, &amqp.ChannelClose{}, &amqp.ChannelCloseOk{})
	}
	if after := s.clientMemory(); after != before {
		t.Errorf("%d bytes are counted, want %d as before", after, before)
	}
}

func TestRecordsThatATLSClientDoesNotReadAreCounted(t *testing.T) {
	s := newOwnServer(t)
	mine, theirs := socketPair(t)
	lazy := &lazyConn{TCPConn: mine.(*net.TCPConn)}
	theirs.(*net.TCPConn).SetWriteBuffer(64 << 10)
	consumer, publisher, body := s.speakTLS(t, lazy, theirs), s.connect(t), bodyOf(2<<20)
	consumer.handshake()
	consumer.openChannel(1)
	publisher.declare(1, "q")
	publisher.publish(1, "", "q", body)
	publisher.expectReady(1, "q", 1, 0)
	publisher.Socket.Close()
	<-publisher.ended
	before := s.clientMemory()

	lazy.Lock()
	consumer.send(1, &amqp.BasicConsume{Queue: "q", ConsumerTag: "c", NoAck: true, NoWait: true})
	func() {
		defer lazy.Unlock()
		brokertest.Eventually(t, "the buffer is counted", func() bool { return s.clientMemory() >= before+transport.BufferSize })
	}()
	if got := consumer.delivery(1); got != "c:1:"+body {
		t.Errorf("the delivery of %d bytes differs", len(got))
	}
	brokertest.Eventually(t, "the buffer is given back", func() bool { return s.clientMemory() < before+transport.RecordSize })
}

func TestLargeMessagesTakeTurnsForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 600 << 10
		s := newOwnServer(t)
		s.limitClientMemory(2 << 20) // enough for one of them and its copy
		first, second := s.connect(t), s.connect(t)
		first.declare(1, "q")
		first.raw(startMessage(1, "q", size))
		synctest.Wait()
		second.raw(startMessage(1, "q", size))
		synctest.Wait()
		if used := s.clientMemory(); used > 3*size {
			t.Errorf("%d bytes are counted: the second message does not wait", used)
		}
		first.sendBody(1, size)
		first.expectNothing(1)
		second.sendBody(1, size)
		second.expectReady(1, "q", 2, 0)
	})
}

func TestLargeMessageIsRefusedIfNoMemoryBecomesFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newOwnServer(t)
		s.limitClientMemory(2 << 20)
		first, second := s.connect(t), s.connect(t)
		first.raw(startMessage(1, "q", 1<<20))
		synctest.Wait()
		second.raw(startMessage(1, "q", 1<<20))
		time.Sleep(29 * time.Second)
		second.expectOutOfMemory()
	})
}

func TestOpenConnectionsWorkOnAtTheLimit(t *testing.T) {
	s := newOwnServer(t)
	worker, greedy := s.connect(t), s.connect(t)
	worker.declare(1, "q")
	s.limitClientMemory(s.clientMemory())
	greedy.send(2, &amqp.ChannelOpen{})
	greedy.expectOutOfMemory()
	worker.publish(1, "", "q", "hello")
	if _, _, body := worker.get(1, "q"); body != "hello" {
		t.Errorf("got %q", body)
	}
}

func TestMemoryEstimates(t *testing.T) {
	arguments := amqp.Table{"x-priority": int32(1)}
	for i := range 20 {
		arguments[fmt.Sprint("key-", i)] = []any{amqp.Table{"a": "some text"}, amqp.Table{}, int64(1 << 40)}
	}
	heap := func() int64 {
		runtime.GC()
		runtime.GC() // pools keep their contents through one collection
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	for name, add := range map[string]func(p *peer, n uint16){
		"channel": func(p *peer, n uint16) { p.openChannel(n + 2) },
		"consumer": func(p *peer, n uint16) {
			p.send(1, &amqp.BasicConsume{Queue: "q", ConsumerTag: fmt.Sprint(n), NoWait: true})
		},
		"consumer with arguments": func(p *peer, n uint16) {
			p.send(1, &amqp.BasicConsume{Queue: "q", ConsumerTag: fmt.Sprint(n), NoWait: true, Arguments: arguments})
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newOwnServer(t)
			p := s.connect(t)
			p.declare(1, "q")
			heapBefore, countedBefore := heap(), s.clientMemory()
			for n := range uint16(2000) {
				add(p, n)
			}
			p.expectNothing(1)
			used, counted := heap()-heapBefore, s.clientMemory()-countedBefore
			t.Logf("each takes %d bytes and counts as %d", used/2000, counted/2000)
			if counted < used*3/4 {
				t.Error("the estimate is too low")
			}
		})
	}
}
