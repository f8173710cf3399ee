package main

import (
	"fmt"
	"time"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server"
)

func (f *serveFlags) backup(flags *pflag.FlagSet) {
	b := &f.cfg.Backup
	b.Keep = server.DefaultBackupKeep
	flags.StringVar(&b.To, "backup-to", "", "back up continuously to this `target`: s3://BUCKET/PREFIX or a folder")
	flags.Var((*period)(&b.Keep), "backup-keep", "how far back the continuous backup can be restored, such as 36h or 30d")
	flags.StringVar(&b.KeyFile, "backup-key-file", "", "`file` with the keys that encrypt the continuous backup; a restore needs it too")
	flags.BoolVar(&b.Unconditional, "backup-unconditional", false,
		"accept a store without conditional puts, such as Backblaze B2 or Garage; two writers can then overwrite each other unnoticed")
	flags.StringVar(&b.SSE, "backup-sse", "", "ask the store for this server-side `encryption`, as a bucket policy may demand: AES256, aws:kms or aws:kms:dsse")
	flags.StringVar(&b.SSEKMSKey, "backup-sse-kms-key", "", "`id` or ARN of the KMS key for --backup-sse")
	flags.StringVar(&b.ColdFrom, "cold-from", "", "also read the cold parts of streams from this `target`, and never write there: for a rehearsal, or after changing --backup-to")
}

// period is a flag's positive duration.
type period time.Duration

// Set implements pflag.Value.
func (p *period) Set(text string) error {
	d, err := units.ParseDuration(text)
	if err != nil {
		return err
	}
	if d <= 0 {
		return fmt.Errorf("%q is not a positive duration such as 36h or 30d", text)
	}
	*p = period(d)
	return nil
}

// String implements pflag.Value.
func (p *period) String() string { return units.Duration(time.Duration(*p)) }

// Type implements pflag.Value.
func (p *period) Type() string { return "period" }
