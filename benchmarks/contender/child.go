package contender

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/scratch"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// child is a broker of our own: an executable run as 'millrace serve' on a folder that goes with it.
type child struct {
	address    client.Address
	streamHost string
	version    string // as its start-up line has it
	folder     *scratch.Folder
	cmd        *exec.Cmd
	stderr     bytes.Buffer // owned by cmd until the process has ended
	ended      chan error
}

const (
	startTimeout = 30 * time.Second
	stopTimeout  = 60 * time.Second
)

// startChild starts a broker and returns when it listens.
func startChild(ctx context.Context, executable string, s Settings) (*child, error) {
	folder, err := scratch.Make(s.Data, scratch.Bench)
	if err != nil {
		return nil, err
	}
	c := &child{folder: folder, ended: make(chan error, 1)}
	if err := c.start(ctx, executable, s); err != nil {
		return nil, fmt.Errorf("start a broker: %w", errors.Join(err, folder.Remove()))
	}
	return c, nil
}

func (c *child) start(ctx context.Context, executable string, s Settings) error {
	data := c.data()
	if err := os.Mkdir(data, 0o700); err != nil {
		return err
	}
	c.cmd = exec.Command(executable, "serve", "--data", data, "--listen", "127.0.0.1:0",
		"--sync", cmp.Or(s.Sync, "disk"), "--log-level", "warn")
	scheme, trust := "amqp://", client.TLS{}
	if s.TLS {
		cert, key, err := WriteCertificate(c.folder.Path)
		if err != nil {
			return fmt.Errorf("create a certificate: %w", err)
		}
		c.cmd.Args = append(c.cmd.Args, "--tls-listen", "127.0.0.1:0", "--tls-cert", cert, "--tls-key", key)
		scheme, trust.CA = "amqps://", cert
	}
	if s.Stream && s.TLS {
		c.cmd.Args = append(c.cmd.Args, "--stream-tls", "127.0.0.1:0")
	} else if s.Stream {
		c.cmd.Args = append(c.cmd.Args, "--stream", "127.0.0.1:0")
	}
	if s.Backup != "" {
		c.cmd.Args = append(c.cmd.Args, "--backup-to", s.Backup)
	}
	c.cmd.ExtraFiles = []*os.File{c.folder.Lease}
	c.cmd.Env = append(os.Environ(), "MILLRACE_HTTP=none", "MILLRACE_MQTT=none") // not flags: older executables would refuse them
	if s.MQTT {
		c.cmd.Env = append(c.cmd.Env, "MILLRACE_MQTT=127.0.0.1:0")
	}
	if s.CPUs > 0 {
		c.cmd.Env = append(c.cmd.Env, "GOMAXPROCS="+strconv.Itoa(s.CPUs))
	}
	// A process group of its own: an interrupt from the keyboard is for us, and we stop it in good order. If we are
	// killed it is told to stop: the thread that starts it lives as long as we do, like all that no goroutine keeps.
	c.cmd.SysProcAttr = platform.EndWithParent(&syscall.SysProcAttr{Setpgid: true}, syscall.SIGTERM)
	c.cmd.Stderr = &c.stderr
	stdout, err := c.cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := c.cmd.Start(); err != nil {
		return err
	}
	ready := make(chan []string, 1)
	go func() {
		readStart(stdout, s, ready)
		c.ended <- c.cmd.Wait()
	}()
	select {
	case found := <-ready:
		c.version, c.streamHost = found[1], found[3]
		if c.address, err = client.ParseURL(scheme+found[2], trust); err == nil {
			if s.MQTT {
				c.address.User, c.address.Password = "", ""
			}
			return nil
		}
	case err := <-c.ended:
		err = errors.Join(err, errors.New("it printed no listening address"))
		return fmt.Errorf("it exited during startup: %w: %s", err, bytes.TrimSpace(c.stderr.Bytes()))
	case <-time.After(startTimeout):
		err = errors.New("it is not listening")
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	_ = c.cmd.Process.Kill()
	<-c.ended
	return err
}

var (
	listening    = regexp.MustCompile(`^(.*) listening on ([^\s,]+)(?:.*?for streams on ([^\s,]+))?`)
	listeningTLS = regexp.MustCompile(`^(.*) listening .*?with TLS on ([^\s,]+)(?:.*?for streams with TLS on ([^\s,]+))?`)
	speakingMQTT = regexp.MustCompile(`^MQTT on ([^\s,]+)`)
)

// readStart sends what the start-up line says, version and address, and reads on until the broker ends, so that it never
// finds its pipe full.
func readStart(stdout io.Reader, s Settings, ready chan<- []string) {
	mqtt, startLine := s.MQTT, listening
	if s.TLS {
		startLine = listeningTLS
	}
	lines := bufio.NewScanner(stdout)
	var start []string
	for lines.Scan() {
		if found := startLine.FindStringSubmatch(lines.Text()); found != nil {
			start = found
		}
		if found := speakingMQTT.FindStringSubmatch(lines.Text()); mqtt && found != nil && start != nil {
			start[2], mqtt = found[1], false
		}
		if start != nil && !mqtt {
			ready <- start
			break
		}
	}
	_, _ = io.Copy(io.Discard, stdout)
}

func (c *child) data() string { return filepath.Join(c.folder.Path, "data") }

func (c *child) pid() int { return c.cmd.Process.Pid }

// stop ends the broker in good order and removes its folder. What it complained about is an error.
func (c *child) stop() (err error) {
	defer func() { err = errors.Join(err, c.folder.Remove()) }()
	_ = c.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case err := <-c.ended:
		if err != nil {
			return fmt.Errorf("broker exited with %w: %s", err, bytes.TrimSpace(c.stderr.Bytes()))
		}
	case <-time.After(stopTimeout):
		_ = c.cmd.Process.Kill()
		<-c.ended
		return fmt.Errorf("broker did not stop within %v: %s", stopTimeout, bytes.TrimSpace(c.stderr.Bytes()))
	}
	if complaint := bytes.TrimSpace(c.stderr.Bytes()); len(complaint) > 0 {
		return fmt.Errorf("broker says: %s", complaint)
	}
	return nil
}
