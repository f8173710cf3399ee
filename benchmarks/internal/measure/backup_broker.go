package measure

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

const (
	pollEvery   = 200 * time.Millisecond
	shipTimeout = 5 * time.Minute
)

// shipper is a single node whose backup is watched.
type shipper struct {
	*contender.Running
	target string        // empty without a backup
	atRisk time.Duration // the highest age that an unsent record can have reached
}

// withShipper starts a broker, and calls use once its backup is complete.
func (b *backupBench) withShipper(ctx context.Context, t *trial, ships bool, use func(*shipper) error) error {
	n, local := &shipper{}, filepath.Join(t.folder.Path, "backup")
	defer os.RemoveAll(local)
	if ships {
		if n.target = local; b.to != "" {
			n.target = strings.TrimSuffix(b.to, "/") + "/" + rand.Text()
		}
	}
	return t.brokers.withBroker(ctx, n.target, func(broker *contender.Running) error {
		n.Running = broker
		if err := n.await(ctx, func(s api.BackupStatus) bool { return !s.NewestBase.IsZero() && s.OldestUnsent.IsZero() }); err != nil {
			return err
		}
		n.atRisk = 0 // the start is not part of the workload
		return use(n)
	})
}

// poll waits a moment and returns the backup's status. A fault of the backup is an error.
func (n *shipper) poll(ctx context.Context) (s api.BackupStatus, err error) {
	if err := lab.Sleep(ctx, pollEvery); err != nil {
		return s, err
	}
	answer, err := (&proc.Node{Name: "single", Dir: n.Meter.Data}).Request(ctx, http.MethodGet, "/api/overview", "")
	if err != nil {
		return s, err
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
func (n *shipper) await(ctx context.Context, done func(api.BackupStatus) bool) error {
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
func (n *shipper) run(ctx context.Context, w load.Workload) (err error) {
	ended := make(chan error, 1)
	go func() {
		w.WarmUp = 0 // all the work of the broker counts
		_, err := runLoad(ctx, w, n.Address, nil)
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

// backupSample is what a workload has cost a new broker, until all was shipped.
type backupSample struct {
	contender.Usage
	atRisk time.Duration
}

func (b *backupBench) sample(ctx context.Context, t *trial, w load.Workload, ships bool) (s backupSample, err error) {
	err = b.withShipper(ctx, t, ships, func(n *shipper) error {
		if err := n.Meter.Begin(); err != nil {
			return err
		}
		failure := n.run(ctx, w)
		usage, err := n.Meter.End()
		s = backupSample{usage, n.atRisk}
		return errors.Join(failure, err)
	})
	return s, err
}
