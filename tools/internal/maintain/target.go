package maintain

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/sys/owner"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/restoring"
)

// TargetCommand is 'millrace target'.
func TargetCommand(offline Offline) *cobra.Command {
	c := &cobra.Command{
		Use:   "target",
		Short: "say whose the target of a continuous backup is",
		Long: `Say whose the target of a continuous backup is. TARGET is the s3://BUCKET/PREFIX or folder of 'millrace serve
--backup-to'. The endpoint and keys of S3 come from the AWS_* variables. Running brokers notice a change within 10 s.`,
		GroupID: command.GroupHistory,
	}
	c.AddCommand(targetInitCommand(offline), takeOverCommand(offline))
	return c
}

func targetInitCommand(offline Offline) *cobra.Command {
	c := &cobra.Command{
		Use:   "init TARGET",
		Short: "let a broker take a location as its new target",
		Long: `Let the next broker that finds this location take it as its new target. A broker that has had another target writes
nothing there without this step, and 'millrace restore --if-needed' fails, because the right disk may just be unmounted.

The cold parts of streams are not copied. If the old target still exists, give it to the broker in --cold-from.`,
		Example: `
  millrace target init /mnt/backup/millrace
  millrace target init s3://backups/prod`,
		Args: command.Args("TARGET"),
	}
	cfg := targetFlags(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		source, err := openTarget(offline, *cfg, args[0])
		if err == nil {
			err = source.Init(c.Context())
		}
		if err != nil {
			return err
		}
		if _, err := source.List(c.Context()); !errors.Is(err, restoring.ErrNoBackup) {
			return display.Printf(c.OutOrStdout(), "%s has a backup already; only a broker whose data comes from it can take it\n", args[0])
		}
		return display.Printf(c.OutOrStdout(), "%s is ready to become a broker's target\n", args[0])
	}
	return c
}

func takeOverCommand(offline Offline) *cobra.Command {
	c := &cobra.Command{
		Use:   "take-over TARGET",
		Short: "let a restored broker replace its lost original",
		Long: `Let a restored broker replace its lost original. Start it with --backup-to first; 'millrace status' then shows its
line. The original is fenced: if it returns, it changes nothing in the target. Its line expires after --backup-keep,
restores no longer choose it, and the restored broker's erasures reach its objects.

The command first waits 20 s, and fails if the original shows that it is running.`,
		Example: `
  millrace target take-over s3://backups/prod --line 8c1f0a6e2b7d4935`,
		Args: command.Args("TARGET"),
	}
	cfg, flags := targetFlags(c), c.Flags()
	flags.StringVar(&cfg.Line, "line", "", "the `id` of the restored broker's line; required")
	flags.StringVar(&cfg.KeyFile, "key-file", "", "decrypt with the keys in this `file`, as given to --backup-key-file")
	original := flags.String("original", "", "the `id` of the line to take over, if it is not the one that was restored")
	force := flags.Bool("force", false, "do not wait, and fence the original even if it is running")
	c.RunE = func(c *cobra.Command, args []string) error {
		if cfg.Line == "" {
			return command.Usagef("--line is required; 'millrace restore --list' shows the lines")
		} else if *original == "" && flags.Changed("original") {
			return command.Usagef("--original is empty")
		}
		source, err := openTarget(offline, *cfg, args[0])
		if err != nil {
			return err
		}
		if isFolder(args[0]) { // the broker must be able to read the new entries
			if err := owner.Become(filepath.Join(args[0], cfg.Line)); err != nil {
				return err
			}
		}
		taken, err := source.TakeOver(c.Context(), *original, *force)
		if err != nil {
			return err
		} else if len(taken) == 0 {
			return display.Printf(c.OutOrStdout(), "line %s has replaced its original already\n", cfg.Line)
		}
		return display.Printf(c.OutOrStdout(), "line %s has taken over %s, whose broker is now fenced\n", cfg.Line, strings.Join(taken, ", "))
	}
	return c
}

func targetFlags(c *cobra.Command) *restoring.Config {
	cfg := &restoring.Config{Warn: func(format string, args ...any) { display.Warn(c, format, args...) }}
	c.Flags().StringVar(&cfg.SSE, "sse", "", "ask the store for this server-side `encryption`, as given to --backup-sse")
	c.Flags().StringVar(&cfg.SSEKMSKey, "sse-kms-key", "", "`id` or ARN of the KMS key, as given to --backup-sse-kms-key")
	return cfg
}

func isFolder(location string) bool { return !strings.Contains(location, ":/") }

func openTarget(offline Offline, cfg restoring.Config, location string) (restoring.Source, error) {
	if offline.OpenContinuous == nil {
		return nil, errors.New("this program cannot read continuous backups")
	}
	if _, err := os.Stat(location); isFolder(location) && err != nil {
		return nil, fmt.Errorf("%w; mount or create the folder first", err)
	}
	cfg.Location = location
	return offline.OpenContinuous(cfg)
}
