package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"

	"github.com/millrace-mq/millrace/benchmarks/scratch"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/server/client"
)

// rabbitMQ is a private cluster of three RabbitMQ nodes.
type rabbitMQ struct {
	proc.RabbitMQ
	folder  *scratch.Folder
	version string
}

// startRabbitMQ starts the installed RabbitMQ, and returns once its nodes form a cluster. Without one, it returns exec.ErrNotFound.
func startRabbitMQ(ctx context.Context, data string) (*rabbitMQ, error) {
	home := proc.RabbitMQHome()
	if home == "" {
		return nil, fmt.Errorf("rabbitmq-server: %w", exec.ErrNotFound)
	}
	folder, err := scratch.Make(data, scratch.Bench)
	if err != nil {
		return nil, err
	}
	r := &rabbitMQ{RabbitMQ: proc.RabbitMQ{Home: home, Dir: folder.Path, Prepare: workIn(folder)}, folder: folder}
	if err = r.Start(ctx, 3); err == nil {
		r.version, err = client.Identify(ctx, asGuest(r.Nodes[0].AMQP), client.Config{})
	}
	if err != nil {
		return nil, errors.Join(err, r.stop())
	}
	return r, nil
}

func (r *rabbitMQ) processes() (all []*proc.Process) {
	for _, n := range r.Nodes {
		all = append(all, n.Process)
	}
	return all
}

// stop kills the processes and deletes their data.
func (r *rabbitMQ) stop() error {
	r.Close()
	return r.folder.Remove()
}
