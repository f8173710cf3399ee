// Package terminal detects whether output goes to a terminal, how wide that is, and whether it shows colours. Pipes and
// files get neither colours nor progress bars. The package reads no input and starts no goroutines.
//
//	t := terminal.Of(c.OutOrStdout())
//	fmt.Fprintln(t, t.Paint(terminal.Red, "damaged"))
//
// Write progress to standard error, so that standard output holds only results:
//
//	p := terminal.NewProgress(c.ErrOrStderr(), "verify", total, terminal.Bytes)
//	defer p.Close()
//	for … {
//		p.Add(n)
//	}
package terminal
