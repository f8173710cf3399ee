package streams

import (
	"bytes"
	"hash/crc32"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
	"testing"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/segment"
)

// BenchmarkSendWay sends 512 KiB chunks of a cached file to a socket. cpu-ns/B is the time of the sending thread alone.
func BenchmarkSendWay(b *testing.B) {
	const piece, chunk = bundle.MaxBytes, 512 << 10
	size := testsize.Pick(chunk, 256<<20, 256<<20)
	check := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	path := filepath.Join(b.TempDir(), "segment")
	check(os.WriteFile(path, bytes.Repeat([]byte("millrace"), size/8), 0o600))
	file, err := os.Open(path)
	check(err)
	defer file.Close()
	mapping, err := segment.Map(file, int64(size))
	check(err)
	defer mapping.Release()
	port, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	defer port.Close()
	socket, err := net.Dial("tcp", port.Addr().String())
	check(err)
	defer socket.Close()
	peer, err := port.Accept()
	check(err)
	go func() {
		defer peer.Close()
		for buffer, err := make([]byte, chunk), error(nil); err == nil; {
			_, err = peer.Read(buffer)
		}
	}()

	record := crc32.MakeTable(crc32.Castagnoli)
	for _, way := range []struct {
		name     string
		sendfile bool
		sums     []*crc32.Table
	}{
		{"sendfile/unverified", true, nil},
		{"sendfile/stored", true, []*crc32.Table{record}},
		{"mapping/stored", false, []*crc32.Table{record}},
		{"mapping/computed", false, []*crc32.Table{record, crc32.IEEETable}},
	} {
		b.Run(way.name, func(b *testing.B) {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			before := threadTime()
			for at := 0; b.Loop() && err == nil; at = (at + chunk) % size {
				data := mapping.Bytes()[at : at+chunk]
				for one := range slices.Chunk(data, piece) {
					for _, table := range way.sums {
						crc32.Checksum(one, table)
					}
				}
				if !way.sendfile {
					_, err = socket.Write(data)
				} else if _, err = file.Seek(int64(at), io.SeekStart); err == nil {
					_, err = io.CopyN(socket, file, chunk)
				}
			}
			b.ReportMetric(float64(threadTime()-before)/float64(b.N*chunk), "cpu-ns/B")
		})
	}
	check(err)
}

func threadTime() int64 {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_THREAD, &usage) // the arguments are valid
	return usage.Utime.Nano() + usage.Stime.Nano()
}
