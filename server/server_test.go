package server_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

func TestServerKeepsWhatItConfirmedFromRunToRun(t *testing.T) {
	t.Parallel()
	data := filepath.Join(t.TempDir(), "is", "created")
	for run := range 3 {
		s := rig.Start(t, rig.Options{Config: server.Config{Data: data}})
		if got := s.Recovery().Messages; got != run {
			t.Errorf("run %d finds %d messages", run, got)
		}
		conn, ch := s.Connect()
		q, err := ch.QueueDeclare("q", true, false, false, false, nil)
		if err != nil || q.Messages != run {
			t.Errorf("run %d: %+v, %v", run, q, err)
		}
		rig.Must(t, ch.Confirm(false))
		rig.Publish(t, ch, "q", fmt.Sprint(run))
		if err := conn.Close(); err != nil {
			t.Error(err)
		}
		s.Stop()
	}
}

func TestShutdownTellsTheClients(t *testing.T) { // chapter 4.5
	s := rig.Start(t, rig.Options{})
	var closes []chan *amqp091.Error
	for i := range 5 {
		conn, ch := s.Connect()
		if _, err := ch.QueueDeclare("q", true, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
		if i%2 == 0 {
			if _, err := ch.ConsumeWithContext(t.Context(), "q", "", true, false, false, false, nil); err != nil {
				t.Fatal(err)
			}
		}
		closes = append(closes, conn.NotifyClose(make(chan *amqp091.Error, 1)))
	}
	idle, err := net.Dial("tcp", s.Addr().String()) // a client that never says a word
	rig.Must(t, err)
	defer idle.Close()

	begin := time.Now()
	s.Stop()
	if took := time.Since(begin); took > 4*time.Second {
		t.Errorf("shutdown took %v", took)
	}
	for _, closed := range closes {
		if err := wait(t, closed); err == nil || err.Code != 320 || err.Reason != "CONNECTION_FORCED - broker forced connection closure with reason 'shutdown'" {
			t.Errorf("told %v", err)
		}
	}
	if conn, err := net.Dial("tcp", s.Addr().String()); err == nil {
		conn.Close()
		t.Error("the port is still open")
	}
}

func TestShutdownUnderLoadLosesNothingConfirmed(t *testing.T) { // DUR-02
	t.Parallel()
	data := t.TempDir()
	s := rig.Start(t, rig.Options{Config: server.Config{Data: data}})
	_, setup := s.Connect()
	if _, err := setup.QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	var confirmed sync.Map
	var publishers sync.WaitGroup
	enough := make(chan struct{}, 1000)
	for number := range 3 {
		_, ch := s.Connect()
		rig.Must(t, ch.Confirm(false))
		publishers.Go(func() {
			for i := 0; ; i++ {
				body := fmt.Sprintf("%d.%d", number, i)
				confirm, err := ch.PublishWithDeferredConfirmWithContext(t.Context(), "", "q", false, false,
					amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: []byte(body)})
				if err != nil {
					return
				}
				if ok, err := confirm.WaitContext(t.Context()); err != nil || !ok {
					return
				}
				confirmed.Store(body, true)
				select {
				case enough <- struct{}{}:
				default:
				}
			}
		})
	}
	for range 200 {
		<-enough
	}
	s.Stop()
	publishers.Wait()

	s = rig.Start(t, rig.Options{Config: server.Config{Data: data}})
	_, ch := s.Connect()
	for {
		m, ok, err := ch.Get("q", true)
		rig.Must(t, err)
		if !ok {
			break
		}
		confirmed.Delete(string(m.Body))
	}
	confirmed.Range(func(body, _ any) bool {
		t.Errorf("message %v was confirmed and is lost", body)
		return true
	})
}

func TestPortInUse(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, rig.Options{})
	data := filepath.Join(t.TempDir(), "data")
	_, err := server.Open(server.Config{Data: data, Listen: s.Addr().String()})
	if err == nil || !strings.Contains(err.Error(), s.Addr().String()) || !strings.Contains(err.Error(), "in use") {
		t.Errorf("error %v", err)
	}
	if _, err := os.Stat(data); err == nil {
		t.Error("a server that cannot listen has made a data folder")
	}
}

func TestDataFolderInUse(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	rig.Start(t, rig.Options{Config: server.Config{Data: data}})
	_, err := server.Open(server.Config{Data: data, Listen: "127.0.0.1:0"})
	if err == nil || !strings.Contains(err.Error(), "in use by another millrace") {
		t.Errorf("error %v", err)
	}
}

func TestDataFolderThatCannotBe(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "file")
	rig.Must(t, os.WriteFile(file, nil, 0o640))
	listen := freeAddress(t)
	if _, err := server.Open(server.Config{Data: file, Listen: listen}); err == nil || !strings.Contains(err.Error(), file) {
		t.Errorf("error %v", err)
	}
	l, err := net.Listen("tcp", listen) // the port is free again
	rig.Must(t, err)
	l.Close()
}

func freeAddress(t testing.TB) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	rig.Must(t, err)
	defer l.Close()
	return l.Addr().String()
}

func TestShutdownBeforeServe(t *testing.T) {
	t.Parallel()
	s, err := server.Open(server.Config{Data: t.TempDir(), Listen: "127.0.0.1:0", SegmentSize: 1 << 20})
	rig.Must(t, err)
	if err := s.Shutdown(); err != nil {
		t.Error(err)
	}
	if err := s.Serve(); err != nil {
		t.Errorf("Serve after Shutdown: %v", err)
	}
}

func TestSettingsReachTheClients(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, rig.Options{Config: server.Config{MaxMessageSize: 100, Heartbeat: 7 * time.Second, Version: "9.9"}})
	conn, ch := s.Connect()
	if conn.Properties["broker_version"] != "9.9" || conn.Config.Heartbeat != 7*time.Second {
		t.Errorf("properties %v, heartbeat %v", conn.Properties, conn.Config.Heartbeat)
	}
	closed := ch.NotifyClose(make(chan *amqp091.Error, 1))
	rig.Must(t, ch.PublishWithContext(t.Context(), "", "q", false, false, amqp091.Publishing{Body: make([]byte, 101)}))
	if err := wait(t, closed); err == nil || err.Code != 406 || !strings.Contains(err.Reason, "message size 101 is larger than configured max size 100") {
		t.Errorf("told %v", err)
	}
	conn.Close()
}
