package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/scratch"
	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/server/client"
)

const (
	pollEvery   = 200 * time.Millisecond
	shipTimeout = 5 * time.Minute
)

// broker is a single node with default settings.
type broker struct {
	proc.Node
	target string        // empty without a backup
	atRisk time.Duration // the highest age that an unsent record can have reached
}

// withBroker starts a broker, calls use once its backup is complete, and then kills it and deletes its data.
func (b *bench) withBroker(ctx context.Context, ships bool, use func(*broker) error) (err error) {
	folder, err := scratch.Make(b.data, scratch.Bench)
	if err != nil {
		return err
	}
	n := &broker{Node: proc.Node{Name: "single", Dir: filepath.Join(folder.Path, "data")}}
	var ports proc.Ports
	defer func() {
		n.Kill()
		ports.Release()
		err = errors.Join(err, folder.Remove())
	}()
	if err := ports.Assign("127.0.0.1", &n.AMQP); err != nil {
		return err
	}
	cmd := exec.Command(b.millrace, "serve", "--data", n.Dir, "--listen", n.AMQP, "--http", "none", "--mqtt", "none")
	cmd.ExtraFiles, cmd.SysProcAttr = []*os.File{folder.Lease}, &syscall.SysProcAttr{Setpgid: true}
	if ships {
		if n.target = filepath.Join(folder.Path, "backup"); b.to != "" {
			n.target = strings.TrimSuffix(b.to, "/") + "/" + rand.Text()
		}
		cmd.Args = append(cmd.Args, "--backup-to", n.target)
	}
	if n.Process, err = proc.Start(cmd); err != nil {
		return err
	}
	if err := n.Process.AwaitAMQP(ctx, n.AMQP); err != nil {
		return err
	}
	if err := n.await(ctx, func(s api.BackupStatus) bool { return !s.NewestBase.IsZero() && s.OldestUnsent.IsZero() }); err != nil {
		return err
	}
	n.atRisk = 0 // the start is not part of the workload
	return use(n)
}

// poll waits a moment and returns the backup's status. A fault of the backup is an error.
func (n *broker) poll(ctx context.Context) (s api.BackupStatus, err error) {
	if err := lab.Sleep(ctx, pollEvery); err != nil {
		return s, err
	}
	answer, err := n.Request(ctx, http.MethodGet, "/api/overview", "")
	if err != nil {
		return s, errors.Join(err, n.Process.CheckRunning())
	}
	err = json.Unmarshal(answer, &struct {
		Backup *api.BackupStatus `json:"millrace_backup"`
	}{&s})
	if s.Problem != "" || s.Gap {
		return s, fmt.Errorf("the backup has a problem or a gap: %+v", s)
	}
	if !s.OldestUnsent.IsZero() {
		n.atRisk = max(n.atRisk, time.Since(s.OldestUnsent)+pollEvery)
	}
	return s, err
}

// await returns at once if the broker has no backup.
func (n *broker) await(ctx context.Context, done func(api.BackupStatus) bool) error {
	ctx, cancel := context.WithTimeoutCause(ctx, shipTimeout, errors.New("the backup has not caught up"))
	defer cancel()
	for n.target != "" {
		if s, err := n.poll(ctx); err != nil || done(s) {
			return err
		}
	}
	return nil
}

// run runs a workload, and waits until all of it is shipped. A broker without a backup is polled too, so that both pay for that.
func (n *broker) run(ctx context.Context, w load.Workload) (err error) {
	ended := make(chan error, 1)
	go func() {
		m := load.Measurement{Workload: w, Address: client.Address{Host: n.AMQP, User: "guest", Password: "guest", VHost: "/"}}
		results, err := m.Run(ctx)
		if err == nil && results[0].Failed() {
			err = fmt.Errorf("messages are missing or wrong: %s", results[0].Trouble())
		}
		ended <- err
	}()
	for err == nil && len(ended) == 0 {
		_, err = n.poll(ctx)
	}
	if err := errors.Join(err, <-ended); err != nil {
		return err
	}
	end := time.Now()
	return n.await(ctx, func(s api.BackupStatus) bool { return s.OldestUnsent.IsZero() || s.OldestUnsent.After(end) })
}

// sample is what a workload has cost a new broker, until all was shipped.
type sample struct {
	contender.Usage
	atRisk time.Duration
}

func (b *bench) sample(ctx context.Context, w load.Workload, ships bool) (s sample, err error) {
	err = b.withBroker(ctx, ships, func(n *broker) error {
		meter := contender.NewMeter(n.Process.PID())
		if err := meter.Begin(); err != nil {
			return err
		}
		failure := n.run(ctx, w)
		usage, err := meter.End()
		s = sample{usage, n.atRisk}
		return errors.Join(failure, err)
	})
	return s, err
}
