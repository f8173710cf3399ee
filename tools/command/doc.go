// Package command gives all millrace commands the same help layout, error messages and exit codes. Other packages build
// their commands with cobra. This package runs them and replaces cobra's own output.
//
// A command sets Use, Short, Long, Example and RunE, and writes to OutOrStdout and ErrOrStderr. The first Ctrl-C cancels
// its context; the command then cleans up and returns the context's error. The returned error decides the exit code:
//
//   - nil: 0, unless the [Result] has work that was left undone. [Undone] adds to it, and so does a failed write to stdout.
//   - Usage(err): 2, with a pointer to the help. Invalid flags and arguments already produce such errors.
//   - context.Canceled: 130, with the message "interrupted".
//   - ErrFaults: 1, with no message, because the command has already reported the faults.
//   - any other error: 1, with one line such as "millrace log ls: …".
//
// A command without RunE requires a subcommand. A command without Args takes no arguments. A command with --url gets
// --tls-ca and --tls-insecure. [Suggest] formats a command line that the user can paste.
//
//	root := command.Root("0.1.0", tools.LogCommand(offline), benchmarks.Command())
//	os.Exit(command.Run(ctx, root, command.Streams{In: os.Stdin, Out: os.Stdout, Err: os.Stderr}, os.Args[1:]))
//
// Run executes the command in a goroutine and waits for it. A read-only command, marked with [OnlyLooks], has nothing to
// clean up; Run abandons it if it does not return soon after Ctrl-C.
package command
