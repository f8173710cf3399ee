package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/millrace-mq/millrace/benchmarks/scratch"
	"github.com/millrace-mq/millrace/server/client"
)

// rabbitMQ is three private RabbitMQ nodes on loopback, with their own epmd and cookie.
type rabbitMQ struct {
	scripts string // the installation's sbin folder
	folder  *scratch.Folder
	env     []string
	epmd    *process
	nodes   []*process
	amqp    []client.Address
	version string
}

func rabbitMQNode(i int) string { return fmt.Sprintf("bench%d@localhost", i+1) }

// startRabbitMQ starts the RabbitMQ whose rabbitmq-server is on the PATH, and returns once its nodes form a cluster.
func startRabbitMQ(ctx context.Context, data string) (*rabbitMQ, error) {
	script, err := exec.LookPath("rabbitmq-server")
	if err == nil {
		script, err = filepath.EvalSymlinks(script)
	}
	if err != nil {
		return nil, err
	}
	r := &rabbitMQ{scripts: filepath.Dir(script)}
	if r.folder, err = scratch.Make(data, scratch.Bench); err != nil {
		return nil, err
	}
	if err := r.start(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("start RabbitMQ: %w", err), r.stop())
	}
	return r, nil
}

func (r *rabbitMQ) start(ctx context.Context) error {
	ports, err := freePorts("127.0.0.1", 7)
	if err != nil {
		return err
	}
	if err := r.startEPMD(ctx, ports[6]); err != nil {
		return err
	}
	for i := range 3 {
		if err := r.startNode(i, ports[2*i], ports[2*i+1]); err != nil {
			return err
		}
	}
	for _, address := range r.amqp {
		if err := await(ctx, r.nodes, func() (err error) {
			r.version, err = client.Identify(ctx, address, client.Config{})
			return err
		}); err != nil {
			return err
		}
	}
	// A node that had not joined would leave the quorum queue with fewer copies.
	check := exec.CommandContext(ctx, filepath.Join(r.scripts, "rabbitmqctl"), "-n", rabbitMQNode(0), "await_online_nodes", "3", "--timeout", "60")
	check.Env = r.env
	if out, err := check.CombinedOutput(); err != nil {
		return fmt.Errorf("await three nodes: %w: %s", err, out)
	}
	return nil
}

// startEPMD starts Erlang's name server. Otherwise a node would start one that outlives the benchmark.
func (r *rabbitMQ) startEPMD(ctx context.Context, port int) (err error) {
	const private = "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}"
	r.env = append(os.Environ(),
		"HOME="+r.folder.Path,     // for the cookie
		"RUNNING_UNDER_SYSTEMD=1", // makes the script exec the broker
		"ERL_EPMD_ADDRESS=127.0.0.1", fmt.Sprint("ERL_EPMD_PORT=", port),
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="+private, "RABBITMQ_CTL_ERL_ARGS="+private,
		"RABBITMQ_CONF_ENV_FILE="+filepath.Join(r.folder.Path, "none"),
	)
	if err := os.WriteFile(filepath.Join(r.folder.Path, ".erlang.cookie"), []byte(rand.Text()), 0o400); err != nil {
		return err
	}
	cmd := exec.Command("epmd", "-address", "127.0.0.1", "-port", fmt.Sprint(port))
	if r.epmd, err = startProcess(cmd, r.folder, filepath.Join(r.folder.Path, "epmd.log")); err != nil {
		return err
	}
	return await(ctx, []*process{r.epmd}, func() error {
		conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

func (r *rabbitMQ) startNode(i, port, distributionPort int) error {
	dir := filepath.Join(r.folder.Path, fmt.Sprint(i+1))
	config, plugins := filepath.Join(dir, "rabbitmq.conf"), filepath.Join(dir, "enabled_plugins")
	settings := fmt.Sprintf("listeners.tcp.1 = 127.0.0.1:%d\ncluster_formation.peer_discovery_backend = classic_config\n", port)
	for peer := range 3 {
		settings += fmt.Sprintf("cluster_formation.classic_config.nodes.%d = %s\n", peer+1, rabbitMQNode(peer))
	}
	address, err := client.ParseURL(fmt.Sprint("amqp://127.0.0.1:", port), client.TLS{})
	err = errors.Join(err, os.Mkdir(dir, 0o700), os.WriteFile(config, []byte(settings), 0o600), os.WriteFile(plugins, []byte("[].\n"), 0o600))
	if err != nil {
		return err
	}
	cmd := exec.Command(filepath.Join(r.scripts, "rabbitmq-server"))
	cmd.Dir, cmd.Env = dir, slices.Concat(r.env, []string{
		"RABBITMQ_NODENAME=" + rabbitMQNode(i), fmt.Sprint("RABBITMQ_DIST_PORT=", distributionPort),
		"RABBITMQ_CONFIG_FILE=" + config, "RABBITMQ_ENABLED_PLUGINS_FILE=" + plugins,
		"RABBITMQ_MNESIA_BASE=" + filepath.Join(dir, "data"), "RABBITMQ_LOG_BASE=" + filepath.Join(dir, "log"),
	})
	p, err := startProcess(cmd, r.folder, filepath.Join(dir, "output"))
	if err != nil {
		return err
	}
	r.nodes, r.amqp = append(r.nodes, p), append(r.amqp, address)
	return nil
}

// stop kills the processes and deletes their data.
func (r *rabbitMQ) stop() error {
	for _, p := range r.nodes {
		p.kill()
	}
	if r.epmd != nil {
		r.epmd.kill()
	}
	return r.folder.Remove()
}
