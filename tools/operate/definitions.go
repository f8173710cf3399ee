package operate

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/wholefile"
)

func definitionsCommands() []*cobra.Command {
	export := &cobra.Command{
		Use: "export [FILE]", Short: "export definitions to a file or to stdout", Args: command.Args("[FILE]"),
		Long:    "Export users, virtual hosts, policies, exchanges, queues and bindings in RabbitMQ's format. Both brokers can import the file.",
		Example: "\n  millrace definitions export definitions.json",
	}
	vhost := export.Flags().StringP("vhost", "p", "", "export only this virtual `host`")
	force := export.Flags().BoolP("force", "f", false, "overwrite an existing file")
	run(export, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		var data []byte
		if err := a.do(ctx, http.MethodGet, pathIn("definitions", *vhost), nil, &data); err != nil {
			return err
		}
		return writeDefinitions(c, args, data, *force)
	})
	load := &cobra.Command{
		Use: "import [FILE]", Short: "import definitions from a file or from stdin", Args: command.Args("[FILE]"),
		Example: "\n  millrace definitions import definitions.json",
	}
	into := load.Flags().StringP("vhost", "p", "", "import into this virtual `host`")
	run(load, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		data, err := readDefinitions(args, c.InOrStdin())
		if err != nil {
			return err
		}
		return a.do(ctx, http.MethodPost, pathIn("definitions", *into), data, nil)
	})
	return []*cobra.Command{export, load, mosquittoCommand()}
}

// readDefinitions reads the file that the arguments name, or standard input.
func readDefinitions(args []string, stdin io.Reader) ([]byte, error) {
	if len(args) > 0 && args[0] != "-" {
		return os.ReadFile(args[0])
	}
	return io.ReadAll(stdin)
}

// writeDefinitions writes to the file that the arguments name, or to standard output.
func writeDefinitions(c *cobra.Command, args []string, data []byte, force bool) error {
	if len(args) == 1 && args[0] != "-" {
		if info, err := os.Stat(args[0]); err == nil && info.Size() > 0 && !force {
			return fmt.Errorf("%s already exists; use --force to overwrite it", args[0])
		}
		return wholefile.WriteSecret(args[0], append(data, '\n'))
	}
	_, err := fmt.Fprintln(c.OutOrStdout(), string(data))
	return err
}
