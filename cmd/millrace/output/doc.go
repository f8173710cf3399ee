// Package output writes the broker's log lines without ever blocking the broker. Lines are logged under locks, and a
// stalled pipe, a terminal stopped with Ctrl-S or a slow disk would otherwise keep those locks held.
//
// A [Writer] buffers up to 256 KiB and runs a goroutine while the buffer has lines. It drops lines that do not fit or
// cannot be written (a full disk, a closed pipe), and reports their number once writing works again. Finish waits up to
// two seconds for the last lines.
//
// The Go runtime writes a panic to descriptor 2 while all goroutines are stopped. [Own] keeps that write from blocking
// forever.
//
//	log := output.New(output.Own(os.Stderr), func(lines int) string { return fmt.Sprintln(lines, "lines lost") })
//	defer log.Finish()
//	logger := slog.New(slog.NewTextHandler(log, nil))
//
// Only the broker uses this package. Other commands behave as usual in a pipeline: they wait for a slow reader and exit
// when it is gone.
package output
