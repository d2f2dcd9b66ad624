package env

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"time"

	"github.com/paxbench/paxbench/internal/machine"
)

// echoBytes is the size of the round-trip probe's message.
const echoBytes = 64

// LoopbackRTT measures the round-trip time of small messages over one loopback TCP connection for the given length of
// time.
func LoopbackRTT(ctx context.Context, length time.Duration) (Times, error) {
	var sample []int64
	err := overLoopback(ctx, length, func(server net.Conn) error {
		// the wrappers stop io.Copy from using splice
		_, err := io.Copy(struct{ io.Writer }{server}, struct{ io.Reader }{server})
		return err
	}, func(client net.Conn) error {
		message := make([]byte, echoBytes)
		for begin := time.Now(); time.Since(begin) < length; {
			start := time.Now()
			if _, err := client.Write(message); err != nil {
				return err
			}
			if _, err := io.ReadFull(client, message); err != nil {
				return err
			}
			sample = append(sample, int64(time.Since(start)))
		}
		return nil
	})
	return machine.TimesOf(sample), err
}

// LoopbackBandwidth streams data over one loopback TCP connection for the given length of time, and returns the
// throughput in bytes per second.
func LoopbackBandwidth(ctx context.Context, length time.Duration) (float64, error) {
	const chunk = 256 << 10
	var sent int64
	var took time.Duration
	err := overLoopback(ctx, length, func(server net.Conn) error {
		buf := make([]byte, chunk)
		for {
			if _, err := server.Read(buf); err != nil {
				return err
			}
		}
	}, func(client net.Conn) error {
		buf := make([]byte, chunk)
		begin := time.Now()
		for took < length {
			n, err := client.Write(buf)
			sent += int64(n)
			took = time.Since(begin)
			if err != nil {
				return err
			}
		}
		return nil
	})
	if took == 0 {
		return 0, err
	}
	return float64(sent) / took.Seconds(), err
}

// overLoopback runs server and client on the two ends of a loopback connection. It closes the connection when client
// returns, when ctx ends, or five seconds after length has elapsed.
func overLoopback(ctx context.Context, length time.Duration, server, client func(net.Conn) error) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return fmt.Errorf("env: loopback probe: %w", err)
	}
	defer l.Close()
	served := make(chan error, 1)
	go func() {
		conn, err := l.Accept()
		if err != nil {
			served <- err
			return
		}
		defer conn.Close()
		served <- server(conn)
	}()
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		return fmt.Errorf("env: loopback probe: %w", err)
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	conn.SetDeadline(time.Now().Add(length + 5*time.Second))
	err = client(conn)
	conn.Close()
	serverErr := <-served
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err != nil {
		return fmt.Errorf("env: loopback probe: %w", errors.Join(err, serverErr))
	}
	return nil
}

// memoryBytesPerProbe is the buffer size of the memory probes. It is larger than L2 caches and smaller than most
// last-level caches.
const memoryBytesPerProbe = 4 << 20

// CRC32C measures the speed of the frame checksum on one core, in bytes per second.
func CRC32C(length time.Duration) float64 {
	buf := make([]byte, memoryBytesPerProbe)
	table := crc32.MakeTable(crc32.Castagnoli)
	return bytesPerSecond(length, func() int {
		// Feed the checksum back into the input so that the compiler cannot optimize it away.
		sum := crc32.Checksum(buf, table)
		buf[0], buf[1] = byte(sum), byte(sum>>8)
		return len(buf)
	})
}

// Copy measures the speed of the built-in copy on one core, in bytes per second.
func Copy(length time.Duration) float64 {
	from, to := make([]byte, memoryBytesPerProbe), make([]byte, memoryBytesPerProbe)
	return bytesPerSecond(length, func() int {
		n := copy(to, from)
		from[0] = to[n-1] + 1
		return n
	})
}

func bytesPerSecond(length time.Duration, once func() int) float64 {
	once() // fault the pages in before timing
	done := 0
	begin := time.Now()
	took := time.Duration(0)
	for took < length {
		done += once()
		took = time.Since(begin)
	}
	return float64(done) / took.Seconds()
}
