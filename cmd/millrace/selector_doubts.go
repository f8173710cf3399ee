package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// warningPrefix begins a line of stderr that is no error.
const warningPrefix = "warning: "

// warnOfSelectors runs before every command, and says how its selectors are probably misread.
func warnOfSelectors(c *cobra.Command, _ []string) {
	text, _ := c.Flags().GetString("selector") // both are empty if there is no such flag
	arguments, _ := c.Flags().GetStringArray("argument")
	doubts := selector.Doubts(text)
	if text == "" && c.Flags().Changed("selector") {
		doubts = append(doubts, "an empty --selector matches every message")
	}
	for _, argument := range arguments {
		if text, ok := strings.CutPrefix(argument, "x-selector="); ok {
			doubts = append(doubts, selector.Doubts(text)...)
		}
	}
	for _, doubt := range doubts {
		fmt.Fprintln(c.ErrOrStderr(), warningPrefix+terminal.Safe(doubt))
	}
}
