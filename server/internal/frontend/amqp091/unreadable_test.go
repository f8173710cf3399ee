package amqp091_test

import (
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/wal"
)

// A body that goes out straight from the mapping fails in the kernel, in the midst of its frame: that connection is
// lost, and the next one must not be lost to the same message.
func TestBodyThatCannotBeSentCostsItsConnectionAndWaits(t *testing.T) {
	var disk struct {
		sync.Mutex
		file *os.File // has the large message
		cut  bool     // writes are dropped: one would make the file long again, and the body readable as zeros
	}
	s := newServerOn(t, broker.Config{
		SegmentSize: 2 << 20, Sync: wal.SyncOS, // what is synced is read before it is sent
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
	if err := file.Truncate(150 << 10); err != nil { // in the midst of the body
		t.Fatal(err)
	}
	if _, _, body := p.get(1, "q"); body != "first" {
		t.Fatalf("body %.20q", body)
	}
	p.send(1, &amqp.BasicGet{Queue: []byte("q")})
	<-p.ended // frames of the body may come before; what it held is back then

	again := s.connect(t)
	if _, _, body := again.get(1, "q"); body != "first" {
		t.Fatalf("body %.20q, want the one that was not acknowledged", body)
	}
	again.send(1, &amqp.BasicGet{Queue: []byte("q")}, &amqp.BasicGet{Queue: []byte("q")})
	again.expect(1, &amqp.BasicGetEmpty{}, &amqp.BasicGetEmpty{}) // the last message was behind the cut, too
	disk.Lock()
	defer disk.Unlock()
	disk.cut = false
}
