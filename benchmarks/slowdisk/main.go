// Command slowdisk mounts the throttled disk of the part volume, for other loads. It needs root on Linux.
//
//	go run ./benchmarks/slowdisk /tmp/slow    # then: millrace serve --data /tmp/slow/disk/data
//
// An interrupt unmounts the disk. Its contents are in memory, and are then gone.
package main

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/internal/slowdisk"
)

func main() {
	slowdisk.ServeIfChild()
	lab.Main(func(ctx context.Context, args []string, out, errOut io.Writer) int {
		if len(args) != 1 || args[0] == "" || args[0][0] == '-' {
			fmt.Fprintln(errOut, "usage: slowdisk NEW-FOLDER")
			return lab.ExitFailed
		}
		if err := keepMounted(ctx, args[0], out); err != nil {
			fmt.Fprintln(errOut, "slowdisk:", err)
			return lab.ExitFailed
		}
		return 0
	})
}

func keepMounted(ctx context.Context, dir string, out io.Writer) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	defer os.Remove(dir)
	disk, err := slowdisk.Mount(dir)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "mounted at %s; its counters are in %s\n", disk.Folder, disk.Stat)
	<-ctx.Done()
	return disk.Close()
}
