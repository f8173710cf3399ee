package measure

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/server/client"
)

// measureLookups runs 'log explain' on a log of 20 GB, of which nothing is in the page cache.
func measureLookups(ctx context.Context, t *trial) error {
	log := &orderLog{millrace: t.brokers.millrace, folder: t.folder, count: int(21_000_000 * t.flags.scale)}
	if err := log.serve(ctx, func(a client.Address) error { return log.publishAndConsume(ctx, a) }); err != nil {
		return err
	}
	// A running broker would wait to see whether the newest files stay.
	if _, err := (toolRun{args: log.command("rebuild-index")}).measure(ctx); err != nil {
		return err
	}
	logBytes, logErr := dropFromCache(filepath.Join(log.data(), "log"))
	filterBytes, err := dropFromCache(filepath.Join(log.data(), "filters"))
	if err := errors.Join(logErr, err); err != nil {
		return err
	}
	percent := func(n int64) float64 { return 100 * float64(n) / float64(logBytes) }
	t.sheet.Table(fmt.Sprintf("`log explain` with a cold cache, in a log of %.1f GB whose filters add %.2f%%", float64(logBytes)/1e9, percent(filterBytes)),
		"look-up", "seconds", "MB read", "% of the log", "peak memory, MiB")
	middle := log.count/2 | 1 // an odd order is not in the consumed queue
	var missed []string
	for _, row := range []struct {
		name string
		toolRun
	}{
		{"a message that is still queued", toolRun{args: log.command("explain", "--message-id", orderID(middle)), want: orderID(middle)}},
		{"an early message that was acked last", toolRun{args: log.command("explain", "--message-id", orderID(1)), want: "acked"}},
		{"an unknown id", toolRun{args: log.command("explain", "--message-id", orderID(log.count)), want: "not found", exitCode: 1}},
		{"the timeline of a correlation id", toolRun{args: log.command("explain", "--json", "--correlation-id", correlationID(middle)), want: orderID(middle - 1)}},
	} {
		if _, err := dropFromCache(log.data()); err != nil {
			return err
		}
		cost, err := row.measure(ctx)
		if err != nil {
			return err
		}
		t.sheet.Row(row.name, secondsCell(cost.elapsed), fmt.Sprint(cost.diskRead/1e6), fmt.Sprintf("%.2f", percent(cost.diskRead)), fmt.Sprint(cost.peakRSS>>20))
		if cost.elapsed > 2*time.Second || percent(cost.diskRead) >= 2 || cost.peakRSS > 200<<20 {
			missed = append(missed, row.name)
		}
	}
	t.sheet.noneMissed("a look-up reads under 2% of the log, within 2 s and 200 MiB", missed)
	t.sheet.Target(percent(filterBytes) < 1, "filters take under 1%% of the log")
	return nil
}

// dropFromCache removes the files below dir from the page cache, and returns their size.
func dropFromCache(dir string) (size int64, err error) {
	err = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		file, err := os.Open(path)
		if err != nil {
			return err
		}
		size += info.Size()
		return errors.Join(file.Sync(), platform.DropCache(file, 0), file.Close())
	})
	return size, err
}
