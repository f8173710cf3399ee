package amqp091_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
)

// newLeader starts the leader of a fake cluster, and connects a client that has declared the durable queue q.
func newLeader(t *testing.T, arguments amqp.Table) (*server, *grouptest.Cluster, *peer) {
	t.Helper()
	cluster := new(grouptest.Cluster)
	s := newServerOn(t, broker.Config{SegmentSize: 1 << 20, Cluster: cluster})
	p := s.connect(t)
	p.call(1, &amqp.QueueDeclare{Queue: "q", Durable: true, Arguments: arguments}, &amqp.QueueDeclareOk{Queue: "q"})
	return s, cluster, p
}

func (p *peer) publishPersistent(body string) {
	p.publishAs(1, &amqp.BasicPublish{Keys: amqp.MakeKeys("", "q")}, amqp.Properties{DeliveryMode: amqp.Persistent}, body)
}

// flipBitIn changes a bit of a text in the log. It returns a function that changes it back.
func (s *server) flipBitIn(text string) (mend func()) {
	s.t.Helper()
	paths, _ := filepath.Glob(filepath.Join(s.broker.Folder(), "log", "0*.seg"))
	for _, path := range paths {
		data, _ := os.ReadFile(path)
		at := bytes.Index(data, []byte(text))
		if at < 0 {
			continue
		}
		flip := func() {
			data[at] ^= 1
			file, err := os.OpenFile(path, os.O_WRONLY, 0)
			if err != nil {
				s.t.Fatal(err)
			}
			defer file.Close()
			if _, err := file.WriteAt(data[at:at+1], int64(at)); err != nil {
				s.t.Fatal(err)
			}
		}
		flip()
		return flip
	}
	s.t.Fatalf("the log has no %q", text)
	return nil
}

func TestEndOfTheTermClosesAWaitingConnectionWith320(t *testing.T) {
	for name, request := range map[string]func(*peer){
		"declare": func(p *peer) { p.send(1, &amqp.QueueDeclare{Queue: "other", Durable: true}) },
		"purge":   func(p *peer) { p.publishPersistent("m"); p.send(1, &amqp.QueuePurge{Queue: "q"}) },
		"get":     func(p *peer) { p.publishPersistent("m"); p.send(1, &amqp.BasicGet{Queue: []byte("q")}) },
		"commit": func(p *peer) {
			p.call(1, &amqp.TxSelect{}, &amqp.TxSelectOk{})
			p.publishPersistent("m")
			p.send(1, &amqp.TxCommit{})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, cluster, p := newLeader(t, nil)
				cluster.Hold(t)
				request(p)
				synctest.Wait()
				cluster.EndTerm()
				p.expectConnectionClose(forcedClose)
			})
		})
	}
}

func TestPublishAfterTheTermClosesWith320AndGetsNoNack(t *testing.T) {
	_, cluster, p := newLeader(t, nil)
	p.call(1, &amqp.ConfirmSelect{}, &amqp.ConfirmSelectOk{})
	cluster.EndTerm()
	p.publishPersistent("m")
	p.expectConnectionClose(forcedClose)
}

var forcedClose = closed{amqp.ConnectionForced, 0, "broker forced connection closure with reason 'shutdown'"}

func TestLeaderKeepsADamagedMessageInItsQueue(t *testing.T) {
	s, cluster, p := newLeader(t, nil)
	p.call(1, &amqp.ConfirmSelect{}, &amqp.ConfirmSelectOk{})
	p.publishPersistent("payload")
	p.expect(1, &amqp.BasicAck{DeliveryTag: 1})
	defer s.flipBitIn("payload")()
	p.call(1, &amqp.BasicGet{Queue: []byte("q")}, &amqp.BasicGetEmpty{})
	digest, err := s.broker.Digest()
	if err != nil || digest.Queues[0].Messages != 1 || len(cluster.Damage()) == 0 {
		t.Errorf("queues %+v, %v; reported: %v", digest.Queues, err, cluster.Damage())
	}
}

func TestAutoAckRemovesNoMessageThatIsDamagedOnTheLeader(t *testing.T) {
	s, cluster, p := newLeader(t, nil)
	p.call(1, &amqp.ConfirmSelect{}, &amqp.ConfirmSelectOk{})
	for i, body := range []string{"for the get", "for the consumer"} {
		p.publishPersistent(body)
		p.expect(1, &amqp.BasicAck{DeliveryTag: uint64(i + 1)})
	}
	defer s.flipBitIn("for the get")()
	defer s.flipBitIn("for the consumer")()
	p.call(1, &amqp.BasicGet{Queue: []byte("q"), NoAck: true}, &amqp.BasicGetEmpty{})
	p.send(1, &amqp.BasicConsume{Queue: "q", ConsumerTag: "c", NoAck: true, NoWait: true})
	p.call(1, &amqp.BasicQos{}, &amqp.BasicQosOk{})
	digest, err := s.broker.Digest()
	if err != nil || digest.Queues[0].Messages != 2 || len(cluster.Damage()) == 0 {
		t.Errorf("queues %+v, %v; reported: %v", digest.Queues, err, cluster.Damage())
	}
}

func TestLeaderSkipsNoDamagedMessageOfAStream(t *testing.T) {
	s, cluster, p := newLeader(t, amqp.Table{"x-queue-type": "stream"})
	p.call(1, &amqp.ConfirmSelect{}, &amqp.ConfirmSelectOk{})
	for i, body := range []string{"payload", "later"} {
		p.publishPersistent(body)
		p.expect(1, &amqp.BasicAck{DeliveryTag: uint64(i + 1)})
	}
	defer s.flipBitIn("payload")()
	p.call(1, &amqp.BasicQos{PrefetchCount: 10}, &amqp.BasicQosOk{})
	p.send(1, &amqp.BasicConsume{Queue: "q", ConsumerTag: "c", NoWait: true, Arguments: amqp.Table{"x-stream-offset": "first"}})
	p.expectEnd()
	if len(cluster.Damage()) == 0 {
		t.Error("the damage was not reported")
	}
}
