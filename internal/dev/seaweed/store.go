//go:build linux

package seaweed

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// The store's only bucket, and the keys to it.
const (
	Bucket    = "backups"
	AccessKey = "test-access-key"
	SecretKey = "test-secret-key"
)

const identities = `{"identities": [{"name": "test", "actions": ["Admin", "Read", "Write", "List"],
	"credentials": [{"accessKey": "` + AccessKey + `", "secretKey": "` + SecretKey + `"}]}]}`

// A Store is a running SeaweedFS with its proxy.
type Store struct {
	Endpoint string // the proxy's URL

	proxy
	server  http.Server
	serving sync.WaitGroup
	process *proc.Process
	client  *minio.Client

	// SeaweedFS names sockets in /tmp after its ports, so the ports must be unique even in a namespace.
	reserved proc.Ports
	ports    []int
}

// Start starts a store with its data in dir and its proxy on host, and waits until it accepts objects.
func Start(ctx context.Context, dir, host string) (*Store, error) {
	s := new(Store)
	if err := s.start(ctx, dir, host); err != nil {
		s.Close()
		return nil, fmt.Errorf("start SeaweedFS: %w", err)
	}
	return s, nil
}

func (s *Store) start(ctx context.Context, dir, host string) error {
	if err := s.startProcess(dir); err != nil {
		return err
	}
	listener, err := net.Listen("tcp", host+":0")
	if err != nil {
		return err
	}
	s.socket = fmt.Sprintf("/tmp/seaweedfs-s3-%d.sock", s.ports[0])
	s.Endpoint, s.server.Handler = "http://"+listener.Addr().String(), &s.proxy
	s.serving.Go(func() { _ = s.server.Serve(listener) }) // until Close
	s.client, err = minio.New(listener.Addr().String(), &minio.Options{
		Creds: credentials.NewStaticV4(AccessKey, SecretKey, ""), Region: "us-east-1", Transport: &http.Transport{DisableKeepAlives: true},
	})
	if err != nil {
		return err
	}
	return s.createBucket(ctx)
}

func (s *Store) startProcess(dir string) error {
	program, err := exec.LookPath("weed")
	if err != nil {
		return fmt.Errorf("%w; internal/dev/seaweed/doc.go says how to install it", err)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "identities.json"), []byte(identities), 0o600); err != nil {
		return err
	}
	if s.ports, err = s.reserved.Reserve("127.0.0.1", 8); err != nil {
		return err
	}
	cmd := exec.Command("sh", "-c", `ip link set lo up && exec "$@"`, "sh", program, "-logtostderr", "server", "-dir=.",
		"-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.volumeSizeLimitMB=1024", "-volume.max=100",
		"-s3", "-s3.config=identities.json", "-s3.port.iceberg=0")
	for i, part := range []string{"s3", "master", "volume", "filer"} {
		cmd.Args = append(cmd.Args, fmt.Sprintf("-%s.port=%d", part, s.ports[2*i]), fmt.Sprintf("-%s.port.grpc=%d", part, s.ports[2*i+1]))
	}
	cmd.Dir, cmd.Env = dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Setpgid: true}
	if os.Geteuid() != 0 {
		cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
	}
	s.process, err = proc.Start(cmd)
	return err
}

// createBucket also writes the object "ready", because the first conditional put after a start takes about 20 s.
func (s *Store) createBucket(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	var options minio.PutObjectOptions
	options.SetMatchETagExcept("*")
	for {
		_ = s.client.MakeBucket(ctx, Bucket, minio.MakeBucketOptions{}) // the put shows whether it exists
		_, err := s.client.PutObject(ctx, Bucket, "ready", strings.NewReader("yes"), 3, options)
		if err == nil || minio.ToErrorResponse(err).StatusCode == http.StatusPreconditionFailed {
			return nil
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-s.process.Exited:
			return s.process.CheckRunning()
		case <-ctx.Done():
			return fmt.Errorf("%w\n%s", err, &s.process.Output)
		}
	}
}

// EnableVersioning turns on versioning for the store's bucket. A deletion then keeps the object, and hides it behind a delete marker.
func (s *Store) EnableVersioning(ctx context.Context) error {
	if err := s.client.EnableVersioning(ctx, Bucket); err != nil {
		return fmt.Errorf("enable versioning: %w", err)
	}
	switch config, err := s.client.GetBucketVersioning(ctx, Bucket); {
	case err != nil:
		return fmt.Errorf("check versioning: %w", err)
	case !config.Enabled():
		return fmt.Errorf("enable versioning: the bucket's status is %q", config.Status)
	}
	return nil
}

// Versions returns the names of the objects with a prefix, once for each version that has content.
func (s *Store) Versions(ctx context.Context, prefix string) (names []string, _ error) {
	for info := range s.client.ListObjectsIter(ctx, Bucket, minio.ListObjectsOptions{Prefix: prefix, Recursive: true, WithVersions: true}) {
		if info.Err != nil {
			return nil, fmt.Errorf("list versions: %w", info.Err)
		} else if !info.IsDeleteMarker {
			names = append(names, info.Key)
		}
	}
	return names, nil
}

// Env returns the variables that lead a program to the store, whatever the developer's own variables say.
func (s *Store) Env() []string {
	return []string{
		"AWS_ENDPOINT_URL_S3=" + s.Endpoint, "AWS_REGION=us-east-1", "NO_PROXY=*",
		"AWS_ACCESS_KEY_ID=" + AccessKey, "AWS_SECRET_ACCESS_KEY=" + SecretKey, "AWS_SESSION_TOKEN=",
	}
}

// Close stops the store, and leaves its data.
func (s *Store) Close() {
	s.SetOutage(None)
	s.server.Close()
	s.serving.Wait()
	if s.process != nil {
		s.process.Kill()
	}
	for _, port := range s.ports {
		sockets, _ := filepath.Glob(fmt.Sprintf("/tmp/seaweedfs-*-%d.sock", port))
		for _, socket := range sockets {
			os.Remove(socket)
		}
	}
	s.reserved.Release()
}
