package operate

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/sys/textfile"
)

// predictImport names the queues that would lose messages by the policies of a definitions file. into may be empty.
func predictImport(ctx context.Context, c *cobra.Command, a *client, data []byte, into string) error {
	byHost, err := importedPolicies(data, into)
	if err != nil {
		return fmt.Errorf("not a definitions file: %w", err)
	}
	var all []api.PolicyLoss
	for _, vhost := range slices.Sorted(maps.Keys(byHost)) {
		if host, err := a.find(ctx, path("vhosts", vhost)); err != nil {
			return err
		} else if host == nil { // the import creates it
			continue
		}
		first := byHost[vhost][0]
		first["with"] = byHost[vhost][1:]
		var losses []api.PolicyLoss
		at := path(policyKind(first["operator"] == true), vhost, first.text("name"), "dry-run")
		if err := a.send(ctx, false, http.MethodPost, at, first, &losses); err != nil {
			return fmt.Errorf("virtual host %q: %w", vhost, err)
		}
		for _, l := range losses {
			l.Text = fmt.Sprintf("In virtual host %s: %s", vhost, l.Text)
			all = append(all, l)
		}
	}
	printLosses(c, all)
	if len(all) == 0 {
		fmt.Fprintln(c.OutOrStdout(), "No queue would lose messages by the file's policies.")
	}
	return nil
}

// importedPolicies returns the policies and operator policies of a definitions file, by virtual host, as the dry run of a policy takes them.
func importedPolicies(data []byte, into string) (map[string][]object, error) {
	var file struct{ Policies, Parameters []object }
	if err := json.Unmarshal(textfile.Decode(data), &file); err != nil {
		return nil, err
	}
	for _, p := range file.Parameters {
		if value, ok := p["value"].(map[string]any); ok && p["component"] == "operator_policy" {
			value["name"], value["vhost"], value["operator"] = p["name"], p["vhost"], true
			file.Policies = append(file.Policies, value)
		}
	}
	byHost := make(map[string][]object)
	for _, p := range file.Policies {
		if vhost := cmp.Or(into, p.text("vhost"), "/"); p != nil {
			byHost[vhost] = append(byHost[vhost], p)
		}
	}
	return byHost, nil
}
