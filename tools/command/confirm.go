package command

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/terminal"
)

// Interactive reports whether a person can be asked. A script that redirects any standard stream is never asked.
func Interactive(c *cobra.Command) bool {
	in, ok := c.InOrStdin().(*os.File)
	return ok && terminal.Of(in).IsTerminal() && terminal.Of(c.OutOrStdout()).IsTerminal() && terminal.Of(c.ErrOrStderr()).IsTerminal()
}

// Confirm asks a question, and returns declined unless the answer is yes. If ctx ends first, the goroutine that reads the answer is
// abandoned, because a blocked read cannot be stopped.
func Confirm(ctx context.Context, c *cobra.Command, question string, declined error) error {
	fmt.Fprint(c.ErrOrStderr(), question, " [y/N] ")
	answers := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(c.InOrStdin()).ReadString('\n') // no answer means no
		answers <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case <-ctx.Done():
	case answer := <-answers:
		if answer != "y" && answer != "yes" && ctx.Err() == nil {
			return declined
		}
	}
	return ctx.Err()
}
