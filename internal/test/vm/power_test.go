//go:build vm && linux

package vm

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/await"
)

const (
	writers = 8
	// cutsUnderLoad is the number of power cuts that follow the one in the first start.
	cutsUnderLoad = 2
)

// firstStartFlushes is, for each store, about three quarters of the flushes of three nodes' first start.
var firstStartFlushes = map[string]int{"memory": 200, "disk": 400}

// A missing sync loses nothing while the kernel keeps running, and neither does it on a disk without a cache. This test
// cuts the power of all three nodes during a flush: once in their first start, and then under load. The same command
// line must bring back a healthy cluster with every acknowledged write.
func TestPowerCuts(t *testing.T) {
	programs := programImage(t, program)
	for _, fileSystem := range []string{"ext4", "xfs"} {
		for _, store := range []string{"memory", "disk"} {
			for _, sectorSize := range []int{512, 4096} {
				t.Run(fmt.Sprintf("%s-%s-%d", fileSystem, store, sectorSize), func(t *testing.T) {
					c := newCluster(t, programs, fileSystem, sectorSize, "--store "+store)
					c.cutFirstStart(rand.N(firstStartFlushes[store]))
					c.restart()
					for range cutsUnderLoad {
						c.cutUnderLoad()
						c.restart()
						if lost := c.lostWrites(); len(lost) > 0 {
							t.Fatalf("acknowledged writes are lost: %v\n%s", lost, c.logs())
						}
					}
				})
			}
		}
	}
	t.Run("control", func(t *testing.T) {
		c := newCluster(t, programs, "ext4", 512, "--fsync never")
		c.startNodes()
		c.awaitHealth()
		c.cutUnderLoad()
		c.restart()
		if len(c.lostWrites()) == 0 {
			t.Fatal("--fsync never lost no write, so this test would miss a missing sync")
		}
	})
}

// A cluster is three nodes in one guest, each on a disk of its own.
type cluster struct {
	*guest
	config     guestConfig
	power      *powerSupply
	fileSystem string
	flags      string
	cuts       int
	acked      []Write
}

// newCluster boots a guest and formats its disks. It starts no node.
func newCluster(t *testing.T, programs, fileSystem string, sectorSize int, flags string) *cluster {
	c := &cluster{fileSystem: fileSystem, flags: flags}
	c.config = guestConfig{programs: programs, disks: []*disk{newDisk(sectorSize), newDisk(sectorSize), newDisk(sectorSize)}}
	c.powerOn(t)
	c.run(fmt.Sprintf(`for disk in /dev/vd[b-d]; do
		[ $(blockdev --getss $disk) = %d ]
		mkfs.%s -q $disk
	done`, sectorSize, fileSystem))
	c.mount()
	return c
}

func (c *cluster) powerOn(t *testing.T) {
	c.power = newPowerSupply()
	for _, d := range c.config.disks {
		d.power = c.power
	}
	c.guest = boot(t, c.config)
}

func (c *cluster) mount() {
	c.run(fmt.Sprintf(`modprobe %s
		mount -m -t %[1]s /dev/vdb /data/1
		mount -m -t %[1]s /dev/vdc /data/2
		mount -m -t %[1]s /dev/vdd /data/3`, c.fileSystem))
}

// startNodes uses small sizes, so that a few hundred writes fill segments, take snapshots and shorten the log.
func (c *cluster) startNodes() {
	c.run(`for n in 1 2 3; do
		paxbench serve --node $n --cluster-id 7 --start auto --data-dir /data/$n/paxbench --kv-http 127.0.0.1:800$n \
			--peers 1=127.0.0.1:7001,2=127.0.0.1:7002,3=127.0.0.1:7003 \
			--segment-bytes 256KiB --snapshot-bytes 128KiB --retain-bytes 128KiB ` + c.flags + ` >/tmp/node$n.log 2>&1 &
	done`)
}

func (c *cluster) logs() string { return c.run("tail -n 30 /tmp/node?.log") }

// awaitHealth waits until status exits with 0, which means that all nodes vote and that their states are equal.
func (c *cluster) awaitHealth() {
	c.t.Helper()
	status := c.try(`sleep 1
		until paxbench status --cluster-id 7 --targets 127.0.0.1:7001 >/tmp/status 2>&1; do sleep 1; done`)
	if status.Code != 0 {
		c.t.Fatalf("the cluster is not healthy after %d cuts:\n%s\n%s", c.cuts, c.run("cat /tmp/status"), c.logs())
	}
}

func (c *cluster) restart() {
	c.t.Helper()
	c.powerOn(c.t)
	c.mount()
	c.startNodes()
	c.awaitHealth()
}

// cut waits for a flush to hang, and cuts the power. In between, the guest runs for a moment, in which a node that does not
// wait for its flush would acknowledge writes.
func (c *cluster) cut() {
	c.t.Helper()
	for waited := time.Duration(0); !await.Closed(c.power.failed); waited += 250 * time.Millisecond {
		if waited > deadline {
			c.t.Fatalf("the nodes do not flush their disks:\n%s", c.logs())
		}
		c.run("sleep 0.25")
	}
	c.run("sleep 0.25")
	c.kill()
	c.cuts++
	var dropped []int
	for _, d := range c.config.disks {
		dropped = append(dropped, d.loseCache())
	}
	c.t.Logf("cut %d: the disks drop %v sectors", c.cuts, dropped)
}

// cutFirstStart starts the nodes, and cuts the power after that many flushes.
func (c *cluster) cutFirstStart(flushes int) {
	c.t.Helper()
	c.t.Logf("the first start completes %d flushes", flushes)
	c.power.failAfter(flushes)
	c.startNodes()
	c.cut()
}

// cutUnderLoad cuts the power after a few hundred writes. Each has its own key, so no later write can hide its loss.
func (c *cluster) cutUnderLoad() {
	c.t.Helper()
	var (
		mu      sync.Mutex // guards c.acked
		running sync.WaitGroup
		enough  = make(chan struct{})
		target  = len(c.acked) + 150 + rand.N(150)
		failed  = make(chan error, writers)
		cuts    = c.cuts
	)
	for writer := range writers {
		running.Go(func() {
			for n := 0; ; n++ {
				w := Write{fmt.Sprintf("%d-%d-%d", cuts, writer, n), 1 + rand.N(200)}
				if rand.N(8) == 0 {
					w.Size = 1 + rand.N(32<<10)
				}
				if err := c.put(w); err != nil {
					failed <- err
					return
				}
				mu.Lock()
				c.acked = append(c.acked, w)
				if len(c.acked) == target {
					close(enough)
				}
				mu.Unlock()
			}
		})
	}
	select {
	case <-enough:
	case err := <-failed:
		c.t.Fatalf("a write failed before the cut: %v\n%s", err, c.logs())
	}
	c.power.failAfter(0)
	c.cut()
	running.Wait()
}

func (c *cluster) lostWrites() (lost []Write) {
	c.t.Helper()
	sizes := call[map[string]int](c.guest, "Scan", "")
	for _, w := range c.acked {
		if sizes[w.Key] != w.Size {
			lost = append(lost, w)
		}
	}
	c.t.Logf("after cut %d: %d of %d acknowledged writes are lost", c.cuts, len(lost), len(c.acked))
	return lost
}
