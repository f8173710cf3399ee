package operate

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/millrace-mq/millrace/tools/command"
)

func userCommands() []*cobra.Command {
	return []*cobra.Command{
		listerOf("ls", "list users", listUsers, text("NAME", "name"), text("TAGS", "tags"), text("LIMITS", "limits")),
		userAdd(), userPassword(), userTags(), userDelete(),
	}
}

// listUsers takes --vhost to mean the users with permissions in that virtual host.
func listUsers(ctx context.Context, a *client, l list) ([]object, error) {
	if l.vhost == "" {
		return l.get(ctx, a, "users")
	}
	var permissions []object
	if err := a.do(ctx, http.MethodGet, path("vhosts", l.vhost, "permissions"), nil, &permissions); err != nil {
		return nil, err
	}
	permitted := make(map[string]bool)
	for _, p := range permissions {
		permitted[p.text("user")] = true
	}
	l.vhost, l.limit = "", 0
	all, err := l.get(ctx, a, "users")
	return slices.DeleteFunc(all, func(u object) bool { return !permitted[u.text("name")] }), err
}

func userAdd() *cobra.Command {
	c := &cobra.Command{
		Use: "add NAME", Short: "add a user", Args: command.Args("NAME"),
		Long: "Add a user. The password is read from a prompt or from stdin, which keeps it out of process lists. A new user has no\n" +
			"permissions; grant them with 'millrace permission set'.",
		Example: "\n  millrace user add ann --tags monitoring\n  millrace user add billing < password.txt",
	}
	tags := c.Flags().StringSlice("tags", nil, "comma-separated tags: administrator, monitoring, policymaker, management, or your own")
	none := c.Flags().Bool("no-password", false, "let the user log in only through an auth backend or with a certificate")
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		if err := checkUserIsNew(ctx, a, args[0]); err != nil {
			return err
		}
		if *none {
			return a.do(ctx, http.MethodPut, path("users", args[0]), object{"password_hash": "", "tags": strings.Join(*tags, ",")}, nil)
		}
		password, err := readPassword(c, args[0])
		if err != nil {
			return err
		}
		if err := checkUserIsNew(ctx, a, args[0]); err != nil { // the prompt may have been open for a long time
			return err
		}
		return a.do(ctx, http.MethodPut, path("users", args[0]), object{"password": password, "tags": strings.Join(*tags, ",")}, nil)
	})
}

func checkUserIsNew(ctx context.Context, a *client, name string) error {
	u, err := a.find(ctx, path("users", name))
	if u != nil {
		return fmt.Errorf("user %q already exists; use 'user password' or 'user tags'", name)
	}
	return err
}

func userPassword() *cobra.Command {
	c := &cobra.Command{
		Use: "password NAME", Short: "change a user's password", Args: command.Args("NAME"),
		Long: "Change a user's password. It is read from a prompt or from stdin. Open connections stay open; to close them, use\n" +
			"'millrace connection close --user'.",
		Example: "\n  millrace user password ann\n  millrace user password billing < password.txt",
	}
	dryRunFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		var u object
		if err := a.do(ctx, http.MethodGet, path("users", args[0]), nil, &u); err != nil {
			return err
		}
		password, err := readPassword(c, args[0])
		if err != nil {
			return err
		}
		return a.setQuietly(ctx, c, newAction(http.MethodPut, path("users", args[0]), object{"password": password, "tags": u.at("tags")}))
	})
}

func userTags() *cobra.Command {
	c := &cobra.Command{
		Use: "tags NAME [TAG…]", Short: "replace a user's tags", Args: command.Args("NAME", "[TAG…]"),
		Long:    "Replace a user's tags. With no TAG, all tags are removed.",
		Example: "\n  millrace user tags ann monitoring policymaker",
	}
	yesFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		if err := a.do(ctx, http.MethodGet, path("users", args[0]), nil, nil); err != nil { // the PUT would create the user
			return err
		}
		return a.set(ctx, c, newAction(http.MethodPut, path("users", args[0]), object{"tags": strings.Join(args[1:], ",")}))
	})
}

func userDelete() *cobra.Command {
	c := &cobra.Command{Use: "delete NAME", Short: "delete a user and close the user's connections", Args: command.Args("NAME")}
	yesFlag(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		return a.act(ctx, c, newAction(http.MethodDelete, path("users", args[0]), nil))
	})
}

// readPassword prompts on a terminal, without echo. Otherwise it reads the first line of stdin.
func readPassword(c *cobra.Command, user string) (string, error) {
	if isPrompt(c) {
		fmt.Fprintf(c.ErrOrStderr(), "Password for %s: ", user)
		password, err := term.ReadPassword(int(c.InOrStdin().(*os.File).Fd()))
		fmt.Fprintln(c.ErrOrStderr())
		return string(password), err
	}
	line, err := firstLine(c.InOrStdin())
	if err == nil && line == "" {
		err = command.Usagef("expected a password on stdin")
	}
	return line, err
}

// isPrompt reports whether stdin is a terminal.
func isPrompt(c *cobra.Command) bool {
	in, ok := c.InOrStdin().(*os.File)
	return ok && term.IsTerminal(int(in.Fd()))
}

// firstLine returns a line without its ending.
func firstLine(in io.Reader) (string, error) {
	line, err := bufio.NewReader(in).ReadString('\n')
	if err != nil && err != io.EOF {
		return "", err
	}
	return strings.TrimRight(line, "\r\n"), nil
}
