package brokertest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// ReadFrame reads one frame and returns its payload.
func ReadFrame(r io.Reader) ([]byte, error) {
	var header [7]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return nil, err
	}
	payload := make([]byte, binary.BigEndian.Uint32(header[3:])+1)
	_, err := io.ReadFull(r, payload)
	return payload[:len(payload)-1], err
}

// OtherBroker holds the processes of another AMQP broker that a test runs alongside Millrace.
type OtherBroker struct {
	URL    string
	Dir    string
	env    []string
	Output LockedBuffer
	PIDs   []int
	Ended  chan struct{} // closed when the broker has ended
}

// Start runs a program and kills it when the test ends. The returned channel is closed when the program exits.
func (r *OtherBroker) Start(t testing.TB, name string, args ...string) (ended chan struct{}) {
	t.Helper()
	SkipIfShort(t)
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = r.Dir, r.env, &r.Output, &r.Output
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	r.PIDs = append(r.PIDs, cmd.Process.Pid)
	ended = make(chan struct{})
	go func() {
		_ = cmd.Wait()
		close(ended)
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // no clean stop needed: its folder is deleted too
		<-ended
	})
	return ended
}

// Write creates a file in the broker's folder.
func (r *OtherBroker) Write(t testing.TB, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(r.Dir, name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// AwaitReady waits up to a minute for the broker to answer a protocol header.
func (r *OtherBroker) AwaitReady(port int) error {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	deadline := time.After(4 * time.Minute) // RabbitMQ starts slowly on a busy machine
	for {
		err := greet(port)
		if err == nil {
			return nil
		}
		select {
		case <-r.Ended:
			return errors.New("it ended")
		case <-deadline:
			return err
		case <-tick.C:
		}
	}
}

func greet(port int) error {
	conn, err := net.DialTimeout("tcp", fmt.Sprint("127.0.0.1:", port), time.Second)
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	if _, err := io.WriteString(conn, "AMQP\x00\x00\x09\x01"); err != nil {
		return err
	}
	_, err = ReadFrame(conn) // connection.start
	return err
}
