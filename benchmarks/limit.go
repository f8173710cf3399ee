package benchmarks

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/benchmarks/limit"
	"github.com/millrace-mq/millrace/tools/command"
)

const limitText = `Measure the machine's own limits, without a broker: a TCP relay, a TCP relay that also writes a file, fdatasync
latency, sequential write speed and the cost of AES-GCM. CPU time is per KiB, for the measured thread.`

// limitCommand is 'millrace bench limit'.
func limitCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "limit", Short: "measure the machine's own network, disk and TLS limits", Long: limitText,
		Example: "  millrace bench limit --data /var/lib/millrace",
	}
	var cfg limit.Config
	c.Flags().StringVar(&cfg.Data, "data", "", "folder on the disk to measure")
	c.Flags().DurationVar(&cfg.Time, "duration", 3*time.Second, "duration of each measurement")
	asJSON := c.Flags().Bool("json", false, "print one JSON document instead of the table")
	command.Folder(c, "data")
	c.RunE = tidily(&cfg.Data, func(ctx context.Context, c *cobra.Command, _ []string) error {
		if cfg.Time <= 0 {
			return command.Usagef("--duration must be positive")
		}
		return runLimit(ctx, cfg, *asJSON, c.OutOrStdout())
	})
	return c
}

func runLimit(ctx context.Context, cfg limit.Config, asJSON bool, out io.Writer) error {
	results, err := limit.Measure(ctx, cfg)
	if err != nil {
		return err
	}
	if asJSON {
		encoder := json.NewEncoder(out)
		encoder.SetIndent("", "  ")
		return encoder.Encode(results)
	}
	fmt.Fprintf(out, "%-35s %9s %11s %10s %10s %10s\n", "", "MB/s", "CPU µs/KiB", "p50", "p99", "p99.9")
	for _, r := range results {
		if r.Machine != nil && r.Machine.Busy() {
			r.Note += "; busy machine: " + r.Machine.String()
		}
		fmt.Fprintf(out, "%-35s %9.0f %11s %10s %10s %10s  %s\n", r.Name, r.Bytes/1e6, cpuCell(r.KiBCPU), timeCell(r.P50), timeCell(r.P99), timeCell(r.P999), r.Note)
	}
	return nil
}

func cpuCell(v float64) string {
	if v == 0 {
		return "-"
	}
	return fmt.Sprintf("%.2f", v)
}

func timeCell(d time.Duration) string {
	if d == 0 {
		return "-"
	}
	return short(d).String()
}
