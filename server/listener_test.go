package server_test

import (
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/server"
)

func TestServerListensOnSeveralAddresses(t *testing.T) {
	t.Parallel()
	s, err := server.Open(server.Config{Data: t.TempDir(), Listen: "127.0.0.1:0, 127.0.0.1:0", SegmentSize: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- s.Serve() }()
	all := s.Addrs(false)
	if len(all) != 2 || s.Addr() != all[0] || s.TLSAddr() != nil {
		t.Errorf("listens on %v, first %v, with TLS on %v", all, s.Addr(), s.TLSAddr())
	}
	for _, address := range all {
		conn, err := amqp091.Dial("amqp://guest:guest@" + address.String() + "/")
		if err != nil {
			t.Errorf("%v: %v", address, err)
			continue
		}
		conn.Close()
	}
	if err := s.Shutdown(); err != nil {
		t.Error(err)
	}
	<-done
}
