package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/sys/owner"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/operate"
)

// clusterCommand is 'millrace cluster'.
func clusterCommand() *cobra.Command {
	return operate.ClusterCommand(recoverCommand(), secretCommand())
}

const recoverRisks = `Recent messages that this node has not received are lost, even confirmed ones. Consumed messages may be redelivered,
and recent changes to queues and users may be undone. If a majority of the nodes still have their data, start those instead.
Make sure the other nodes are stopped, or you will have two clusters.`

func recoverCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "recover", Short: "recover from this node's data after losing a majority of the nodes",
		Long: "Detach a stopped node's data folder from its cluster after a majority of the nodes have lost their data. The node can then\n" +
			"start a new cluster or run standalone.\n\n" + recoverRisks,
		Example: "\n  millrace cluster recover --data /var/lib/millrace --accept-data-loss",
	}
	data := command.DataFlag(c, "data `folder` of the stopped node")
	accepted := c.Flags().Bool("accept-data-loss", false, "recover even though confirmed messages may be lost")
	group := c.Flags().Int("group", 0, "recover only the raft group with this `number`; without it, all groups in the folder")
	empty := c.Flags().Bool("empty", false, "start the raft groups that the folder lacks, or that of --group, without queues or messages")
	asJSON := c.Flags().Bool("json", false, "print JSON, one object per line")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if !server.IsClusterMember(*data) {
			return fmt.Errorf("%s is not the data folder of a cluster node", *data)
		}
		if err := owner.Become(*data); err != nil {
			return err
		}
		one := c.Flags().Changed("group")
		lacking, groups, err := server.LackingGroups(*data)
		if !one && err != nil && !*empty {
			return fmt.Errorf("nothing was changed; %w, so the folder may lack raft groups whose messages would be lost. Recover another "+
				"node, or add --empty if all other replicas are gone", err)
		}
		if !one && len(lacking) > 0 && !*empty {
			return fmt.Errorf("nothing was changed; %s has no copy of the raft groups %v, whose messages would be lost. Recover one group "+
				"at a time with --group, or add --empty if all their replicas are gone", *data, lacking)
		}
		if !*accepted {
			fmt.Fprintln(c.ErrOrStderr(), recoverRisks)
			return errors.New("nothing was changed; add --accept-data-loss to recover")
		}
		detach := server.RecoverCluster
		if one {
			detach = func(data string) error { return server.RecoverClusterGroup(data, *group, *empty) }
		}
		if err := detach(*data); err != nil {
			return err
		}
		if *asJSON {
			return json.NewEncoder(c.OutOrStdout()).Encode(map[string]string{"recovered": *data})
		}
		next := "is detached from its cluster. To start a new one, empty the other nodes' data folders and start all nodes."
		switch {
		case one && *empty:
			next = fmt.Sprintf("will found group %d again, without messages, unless another node has a copy. Start all nodes.", *group)
		case one && *group == 0:
			next = "will found group 0 again. Stop the other nodes, delete log, index and member in their data folders, and start all nodes."
		case one:
			next = fmt.Sprintf("will found group %d again. Stop the other nodes that keep the group, delete groups/%[1]d in their "+
				"data folders, and start all nodes.", *group)
		case groups == 1:
			next += "\nWithout --cluster-peers it runs standalone."
		}
		_, err = fmt.Fprintln(c.OutOrStdout(), *data, next)
		return err
	}
	return c
}

func secretCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "secret [FILE]", Short: "generate a secret for --cluster-secret-file", Args: command.Args("[FILE]"),
		Long: "Generate a random secret for --cluster-secret-file and print it, or write it to FILE. The file is readable only by its owner\n" +
			"and is never overwritten. All nodes need the same secret. Anyone who has it can read and change all data.",
		Example: "\n  millrace cluster secret /etc/millrace/cluster.secret\n  millrace cluster secret >>/etc/millrace/cluster.secret",
	}
	asJSON := c.Flags().Bool("json", false, "print JSON, one object per line")
	c.RunE = func(c *cobra.Command, args []string) (err error) {
		secret := server.NewClusterSecret()
		result, text := map[string]string{"secret": secret}, secret
		if len(args) == 1 {
			if err := writeSecret(args[0], secret); err != nil {
				return err
			}
			result, text = map[string]string{"file": args[0]}, fmt.Sprintf("Wrote a new secret to %s. Copy this file to every node.", args[0])
		}
		if *asJSON {
			return json.NewEncoder(c.OutOrStdout()).Encode(result)
		}
		_, err = fmt.Fprintln(c.OutOrStdout(), text)
		return err
	}
	return c
}

func writeSecret(path, secret string) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s already exists and was not changed; a cluster may be using it", path)
	}
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(file, secret)
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}
