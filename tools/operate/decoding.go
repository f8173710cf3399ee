package operate

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// decodingFlags gives a command --decode-as and --schema.
func decodingFlags(c *cobra.Command) *bodies.Options {
	options := bodies.Flags(c.Flags())
	command.Values(c, api.DecodeAsFlag, bodies.Choices)
	return options
}

// askToDecode sets the fields of a request for those flags. Without the flags it sets none.
func askToDecode(options *bodies.Options, set func(field, value string)) error {
	as, schemas, err := options.Remote()
	if as != "" {
		set("decode_as", as)
		set("schema_data", schemas)
	}
	return command.Usage(err)
}

func (o object) setText(field, value string) { o[field] = value }

// printPayload prints a message's decoded payload if it has one, and otherwise the stored one.
func printPayload(c *cobra.Command, stored string, decoded api.DecodedPayload) {
	if decoded.Note != "" {
		fmt.Fprintf(c.OutOrStdout(), "  (%s)\n", terminal.Safe(decoded.Note))
	}
	if decoded.Text != nil {
		stored = *decoded.Text + onlyIf(decoded.Truncated, "…")
	}
	fmt.Fprintf(c.OutOrStdout(), "  %s\n", terminal.Safe(stored))
}
