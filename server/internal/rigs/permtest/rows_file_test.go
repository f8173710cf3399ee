package permtest

import (
	"bytes"
	"net/url"
	"os"
	"path/filepath"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/tools"
)

// fileRows run the file commands. The owner's file waits in the queue "empty".
func fileRows() []row {
	receive := func(name, queue string) row {
		return row{name: name, needs: configure | read, effect: shows(secretBody), play: func(c *cell) {
			announcement := c.sendOwnersFile()
			if queue != "empty" {
				c.owner.call(&amqp.QueuePurge{Queue: queue})
				c.send("", queue, announcement)
			}
			folder := c.t.TempDir()
			c.begin()
			c.file("receive", queue, folder)
			paths, _ := filepath.Glob(filepath.Join(folder, "*")) // the pattern is valid
			for _, path := range paths {
				content, err := os.ReadFile(path)
				check(c.t, err)
				c.received = append(c.received, content...)
			}
		}}
	}
	return []row{
		{name: "file send", needs: configure | write, effect: changes, play: func(c *cell) {
			c.begin()
			c.file("send", "empty", c.newFile("forged"), c.newFile("forged too"))
		}},
		receive("file receive", "empty"),
		receive("file receive: announced in the user's own queue", "mine"),
		method("queue.declare: room for a file", write, answers,
			&amqp.QueueDeclare{Queue: "orders", Passive: true, Arguments: amqp.Table{amqp.TransferArgument: amqp.Table{"messages": int64(1)}}}),
	}
}

func (v *tenant) newFile(content string) string {
	path := filepath.Join(v.t.TempDir(), "report")
	check(v.t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// sendOwnersFile returns the file's announcement.
func (v *tenant) sendOwnersFile() string {
	out, _, err := v.runFile(v.ownerName, password, "send", "empty", v.newFile(secretBody), "--json")
	check(v.t, err)
	v.changed()
	return out
}

// file runs a command as the cell's user.
func (c *cell) file(args ...string) {
	c.connect(func() {
		out, warnings, err := c.runFile(c.name, c.password, args...)
		if err != nil {
			c.refuse(err.Error())
		}
		c.received = append(c.received, out+warnings+c.refusal...)
	})
}

func (v *tenant) runFile(user, password string, args ...string) (out, warnings string, err error) {
	address := url.URL{Scheme: "amqp", User: url.UserPassword(user, password), Host: v.addresses["amqp"]}
	var stdout, stderr bytes.Buffer
	command := tools.FileCommand()
	command.SetArgs(append(args, "--url", address.String(), "--vhost", v.vhost))
	command.SetOut(&stdout)
	command.SetErr(&stderr)
	err = command.ExecuteContext(v.t.Context())
	return stdout.String(), stderr.String(), err
}
