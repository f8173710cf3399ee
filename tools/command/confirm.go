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

// Interactive reports whether a person can be asked: the standard input is a terminal. Redirected output is not consent.
func Interactive(c *cobra.Command) bool {
	in, ok := c.InOrStdin().(*os.File)
	return ok && terminal.Of(in).IsTerminal()
}

// Confirm asks a question, and returns declined unless the answer is yes. If ctx ends first, the goroutine that reads the answer is
// abandoned, because a blocked read cannot be stopped.
func Confirm(ctx context.Context, c *cobra.Command, question string, declined error) error {
	ask(c, question+" [y/N] ")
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

// ask prints a question where the user sees it, even if the standard error is redirected.
func ask(c *cobra.Command, text string) {
	if in, ok := c.InOrStdin().(*os.File); ok && Interactive(c) && !terminal.Of(c.ErrOrStderr()).IsTerminal() {
		if _, err := in.WriteString(text); err == nil { // a terminal is usually open for writing too
			return
		}
	}
	fmt.Fprint(c.ErrOrStderr(), text)
}
