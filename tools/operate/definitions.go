package operate

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/operate/mosquitto"
	"github.com/millrace-mq/millrace/tools/terminal"
	"github.com/millrace-mq/millrace/tools/wholefile"
)

// FileCheck returns what a broker would refuse or skip in a definitions file and a configuration file, which may be empty.
type FileCheck func(definitions, settings []byte) []error

func definitionsCommands(check FileCheck) []*cobra.Command {
	export := &cobra.Command{
		Use: "export [FILE]", Short: "export definitions to a file or to stdout", Args: command.Args("[FILE]"),
		Long:    "Export users, virtual hosts, policies, exchanges, queues and bindings in RabbitMQ's format. Both brokers can import the file.",
		Example: "\n  millrace definitions export definitions.json",
	}
	vhost := export.Flags().StringP("vhost", "p", "", "export only this virtual `host`")
	force := export.Flags().BoolP("force", "f", false, "overwrite an existing file")
	command.OnlyLooks(export)
	run(export, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		var data []byte
		if err := a.do(ctx, http.MethodGet, pathIn("definitions", *vhost), nil, &data); err != nil {
			return err
		}
		return writeDefinitions(c, args, data, *force)
	})
	load := &cobra.Command{
		Use: "import [FILE]", Short: "import definitions from a file or from stdin", Args: command.Args("[FILE]"),
		Long: "Import definitions from a file or from stdin. They replace those with the same names. Nothing is deleted, but a stricter policy\n" +
			"removes messages. The command asks before such a side effect; a script needs --yes. It lists what it has replaced or skipped.",
		Example: "\n  millrace definitions import definitions.json",
	}
	into := load.Flags().StringP("vhost", "p", "", "import into this virtual `host`")
	yesFlag(load)
	run(load, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		data, err := readDefinitions(args, c.InOrStdin())
		if err != nil {
			return err
		}
		return a.set(ctx, c, newAction(http.MethodPost, pathIn("definitions", *into), data))
	})
	return []*cobra.Command{export, load, mosquittoCommand(check)}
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
		return wholefile.WriteBytes(args[0], append(data, '\n'))
	}
	_, err := fmt.Fprintln(c.OutOrStdout(), string(data))
	return err
}

// mosquittoCommand needs no broker.
func mosquittoCommand(check FileCheck) *cobra.Command {
	c := &cobra.Command{
		Use: "mosquitto [FILE]", Short: "convert Mosquitto's users, ACL and configuration", Args: command.Args("[FILE]"),
		Long: "Convert Mosquitto's password and ACL files to a definitions file, and mosquitto.conf to a configuration file.\n" +
			"Users keep their passwords. The definitions go to FILE or to standard output; load them with 'millrace definitions import'\n" +
			"or 'millrace serve --definitions'. Anything that needs your attention is listed on standard error.",
		Example: "\n  millrace definitions mosquitto --config /etc/mosquitto/mosquitto.conf --settings millrace.conf users.json" +
			"\n  millrace definitions mosquitto --passwords passwd --acl acl users.json",
	}
	config := c.Flags().String("config", "", "Mosquitto's configuration `file`, which names the other two")
	passwords := c.Flags().String("passwords", "", "Mosquitto's password `file`")
	acl := c.Flags().String("acl", "", "Mosquitto's ACL `file`; without one, users may publish and subscribe to every topic")
	settings := c.Flags().String("settings", "", "write the converted --config to this `file`, for 'millrace serve --config'")
	anonymous := c.Flags().String("anonymous-user", "", "admit clients without a user name as this `user`, with the ACL's rules for them")
	vhost := vhostFlag(c)
	force := c.Flags().BoolP("force", "f", false, "overwrite existing files")
	c.RunE = func(c *cobra.Command, args []string) error {
		switch {
		case *config == "" && *passwords == "" && *acl == "":
			return command.Usagef("specify --config, --passwords or --acl")
		case *settings != "" && *config == "":
			return command.Usagef("--settings requires --config")
		case *settings != "" && len(args) == 1 && *settings == args[0]:
			return command.Usagef("--settings and FILE must be different files")
		}
		source, err := readMosquitto(*config, *passwords, *acl)
		if err != nil {
			return err
		}
		source.VHost, source.AnonymousUser, source.Check = *vhost, *anonymous, check
		result, err := mosquitto.Migrate(source)
		if err != nil {
			return err
		}
		if info, err := os.Stat(*settings); err == nil && info.Size() > 0 && !*force {
			return fmt.Errorf("%s already exists; use --force to overwrite it", *settings)
		}
		if err := writeDefinitions(c, args, result.Definitions, *force); err != nil {
			return err
		}
		if *settings != "" {
			err = wholefile.WriteBytes(*settings, result.Settings)
		} else if *config != "" {
			result.Notes = append(result.Notes, "add --settings FILE to get the settings that these definitions need")
		}
		for _, note := range result.Notes {
			fmt.Fprintln(c.ErrOrStderr(), "note:", terminal.Safe(note))
		}
		return err
	}
	return c
}

// readMosquitto reads Mosquitto's files. Each path may be empty; the configuration then supplies the other two.
func readMosquitto(config, passwords, acl string) (source mosquitto.Source, err error) {
	if config != "" {
		if source.Config, err = mosquitto.ReadConfig(config); err != nil {
			return source, err
		}
		passwords, acl = cmp.Or(passwords, source.Config.PasswordFile), cmp.Or(acl, source.Config.ACLFile)
	}
	if passwords != "" {
		if source.Passwords, err = os.ReadFile(passwords); err != nil {
			return source, err
		}
	}
	if acl != "" {
		source.ACL, err = os.ReadFile(acl)
		source.ACL = append(source.ACL, '\n') // not nil: an empty ACL allows nothing
	}
	return source, err
}
