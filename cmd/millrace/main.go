// Command millrace is a storage-first message broker. Run it with --help.
//
// It keeps Go's runtime defaults, apart from the memory limit. A GOMAXPROCS above the CPU count speeds up the slowest confirms but costs 4 to 8% more
// CPU time per message. A higher GOGC takes more memory and saves almost nothing, because messages do not allocate.
//
// 'make build' uses the profile broker.pgo to inline the message path, which saves 2 to 11% of CPU time per message. The
// profile may be older than the code; 'make profile' regenerates it. 'go install' builds without it.
package main

import (
	"context"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	_ "time/tzdata" // TZ must also work where the system has no zone files, as in the image

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/benchmarks"
	"github.com/millrace-mq/millrace/cmd/millrace/internal/image"
	"github.com/millrace-mq/millrace/internal/control"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/tools"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/operate"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	if len(os.Args) == 2 && os.Args[1] == workerArgument {
		os.Exit(work(ctx, os.Stdin, os.Stdout))
	}
	if image.Active() {
		image.Root.SelectDataFolder()
	}
	streams := command.Streams{In: os.Stdin, Out: os.Stdout, Err: os.Stderr}
	for i, name := range os.Args[:min(2, len(os.Args))] { // a link to the executable, or its first argument
		if operate.IsRabbitMQ(name) {
			os.Exit(operate.RabbitMQ(ctx, name, streams, os.Args[i+1:]))
		}
	}
	os.Exit(command.Run(ctx, rootCommand(), streams, os.Args[1:]))
}

// rootCommand holds all commands.
func rootCommand() *cobra.Command {
	root := command.Root(version, append(operate.Commands(checkFiles), clusterCommand(), serveCommand(), benchmarks.Command(),
		tools.LogCommand(offline()), tools.BackupCommand(offline()), tools.RestoreCommand(offline()), tools.TargetCommand(offline()),
		tools.ReplayCommand(offline()), tools.MoveCommand(), tools.FileCommand(), tools.AuditCommand(), versionCommand())...)
	root.PersistentPreRun = warnOfSelectors
	return root
}

// offline gives the maintenance commands the server's operations on a data folder.
func offline() tools.Offline {
	return tools.Offline{
		Backup: func(ctx context.Context, data, to string, logger *slog.Logger) (control.Backup, error) {
			return server.BackupFolder(ctx, data, to, version, logger)
		},
		Compact: func(ctx context.Context, data string, all bool, logger *slog.Logger) (tools.Compacted, error) {
			done, err := server.Compact(ctx, data, all, logger)
			return tools.Compacted(done), err
		},
		RebuildIndex: func(data string, repair bool, logger *slog.Logger) (tools.Rebuilt, error) {
			done, err := server.RebuildIndex(data, repair, logger)
			return tools.Rebuilt(done), err
		},
		RestateIndex:   server.RestateIndex,
		CheckRepair:    server.RefuseClusterMember,
		OpenContinuous: server.OpenContinuousBackup,
	}
}
