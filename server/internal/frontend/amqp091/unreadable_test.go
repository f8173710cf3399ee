package amqp091_test

import (
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/wal"
)

// Sending a body straight from the mapping fails in the kernel, mid-frame. That
// connection is lost, but the same message must not break the next one.
func TestBodyThatCannotBeSentCostsItsConnectionAndWaits(t *testing.T) {
	var disk struct {
		sync.Mutex
		file *os.File // holds the large message
		cut  bool     // drop writes, which would extend the file and make the body read as zeros
	}
	s := newServerOn(t, broker.Config{
		SegmentSize: 2 << 20, Sync: wal.SyncOS, // with syncing, the body would be read before it is sent
		Disk: wal.Disk{WriteAt: func(f *os.File, p []byte, at int64) (int, error) {
			disk.Lock()
			defer disk.Unlock()
			if disk.cut {
				return len(p), nil
			}
			if len(p) > 100<<10 {
				disk.file = f
			}
			return f.WriteAt(p, at)
		}},
	})
	p := s.dialTCP(t)
	p.handshake()
	p.openChannel(1)
	p.send(1, &amqp.QueueDeclare{Queue: "q", Durable: true}, &amqp.ConfirmSelect{})
	p.expect(1, &amqp.QueueDeclareOk{Queue: "q"}, &amqp.ConfirmSelectOk{})
	for i, body := range []string{"first", strings.Repeat("x", 300<<10), "last"} {
		p.raw(message(1, &amqp.BasicPublish{Keys: amqp.MakeKeys("", "q")}, amqp.Properties{DeliveryMode: 2}, body))
		p.expect(1, &amqp.BasicAck{DeliveryTag: uint64(i + 1)})
	}
	disk.Lock()
	file := disk.file
	disk.cut = true
	disk.Unlock()
	if file == nil {
		t.Fatal("the large message was not written in one go")
	}
	if err := file.Truncate(150 << 10); err != nil { // in the middle of the body
		t.Fatal(err)
	}
	if _, _, body := p.get(1, "q"); body != "first" {
		t.Fatalf("body %.20q", body)
	}
	p.send(1, &amqp.BasicGet{Queue: []byte("q")})
	<-p.ended // body frames may arrive first; unacked messages are requeued by the end

	again := s.connect(t)
	if _, _, body := again.get(1, "q"); body != "first" {
		t.Fatalf("body %.20q, want the one that was not acknowledged", body)
	}
	again.send(1, &amqp.BasicGet{Queue: []byte("q")}, &amqp.BasicGet{Queue: []byte("q")})
	again.expect(1, &amqp.BasicGetEmpty{}, &amqp.BasicGetEmpty{}) // the last message was also past the truncation point
	disk.Lock()
	defer disk.Unlock()
	disk.cut = false
}
