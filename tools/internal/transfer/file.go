package transfer

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
)

// FileCommand is 'millrace file'.
func FileCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "file",
		Short:   "send files of any size through a queue",
		Long:    "Send files of any size through a queue. Each file goes to one of the queue's receivers.",
		GroupID: command.GroupOperate,
	}
	c.AddCommand(fileSendCommand(), fileReceiveCommand(), fileCleanCommand())
	return c
}

func fileSendCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "send QUEUE FILE…",
		Short: "put files into a queue",
		Long: `Put files into a queue, which is created if it is missing. A file is reported as sent when the broker has all of it on
disk. If the command is interrupted, run it again: it continues where it stopped. A file that cannot be sent does not
stop the others.`,
		Example: `
  millrace file send videos talk.mp4
  millrace file send scans page1.tiff page2.tiff --url amqp://ann:secret@broker:5672/`,
		Args: command.Args("QUEUE", "FILE…"),
	}
	return withFileBroker(c, (*fileBroker).sendAll)
}

func fileReceiveCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "receive QUEUE [FOLDER]",
		Short: "take files out of a queue",
		Long: `Take the files that wait in a queue, and write them to a folder, by default the current one. A file gets its name, and
leaves the queue, only when it is on disk and its SHA-256 is right. If the command is interrupted, run it again: it
continues where it stopped. A file that cannot be received stays in the queue, and does not stop the others.`,
		Example: `
  millrace file receive videos
  millrace file receive scans incoming --follow --url amqp://ann:secret@broker:5672/`,
		Args: command.Args("QUEUE", "[FOLDER]"),
	}
	var r fileReceiver
	c.Flags().BoolVarP(&r.follow, "follow", "f", false, "keep waiting for more files")
	c.Flags().BoolVar(&r.force, "force", false, "overwrite files that exist")
	return withFileBroker(c, func(b *fileBroker, args []string) (err error) {
		folder := append(args, ".")[0]
		if err := os.MkdirAll(folder, 0o700); err != nil {
			return err
		}
		if r.folder, err = os.OpenRoot(folder); err != nil {
			return err
		}
		defer r.folder.Close()
		r.fileBroker = b
		return b.retry(r.receiveAll)
	})
}

func fileCleanCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "clean QUEUE",
		Short: "delete what interrupted senders have left",
		Long: `Delete the pieces of incomplete files that are no longer being sent. Complete files stay, and are listed if the queue is empty.
With --url, this command needs the management URL.`,
		Example: `
  millrace file clean videos`,
		Args: command.Args("QUEUE"),
	}
	requeue := c.Flags().Bool("requeue", false, "if the queue is empty, put the complete files back into it")
	return withFileBroker(c, func(b *fileBroker, _ []string) error { return b.clean(*requeue) })
}
