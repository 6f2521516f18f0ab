package lab

import (
	"container/heap"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// cable joins two TAP devices: a machine's eth0 and its switch port. Each direction has a high-priority thread,
// so that CPU load does not degrade the link.
type cable struct {
	machine, port int // files of the two devices
	stop          int // readable when the threads must exit
	line          atomic.Pointer[Line]
	site          atomic.Pointer[site] // nil: no delay between sites
	ended         sync.WaitGroup
}

const (
	// maxFrameBytes is the largest packet that the kernel hands over at once, with its two headers.
	maxFrameBytes = 1<<16 + 64
	// maxQueuedBytes limits the bytes in flight in one direction.
	maxQueuedBytes = 32 << 20
	// minProcs is the minimum GOMAXPROCS. It is high so that the kernel, which knows thread priorities, schedules
	// packet forwarding instead of the Go runtime.
	minProcs = 32
)

// Flags for TUNSETOFFLOAD.
const (
	offloadChecksums = 0x1 // TUN_F_CSUM
	offloadSegments  = 0x6 // TUN_F_TSO4 and TUN_F_TSO6
)

func newCable(machine, hub *namespace, port string) (*cable, error) {
	runtime.GOMAXPROCS(max(minProcs, runtime.GOMAXPROCS(0)))
	c := &cable{machine: -1, port: -1, stop: -1}
	c.line.Store(&Line{})
	var err error
	if c.stop, err = unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK); err != nil {
		return nil, fmt.Errorf("create a cable: %w", err)
	}
	if c.machine, err = openTap(machine, "eth0"); err == nil {
		c.port, err = openTap(hub, port)
	}
	if err != nil {
		c.close()
		return nil, err
	}
	c.ended.Go(func() { c.forwardFrames(c.machine, c.port) })
	c.ended.Go(func() { c.forwardFrames(c.port, c.machine) })
	return c, nil
}

// openTap creates a TAP device in a namespace. Closing the file removes it.
func openTap(s *namespace, name string) (int, error) {
	fd := -1
	err := s.runInside(func() error {
		var err error
		// The device is created in the calling thread's namespace.
		fd, err = unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
		return err
	})
	if err != nil {
		return -1, fmt.Errorf("create device %s: open /dev/net/tun: %w; a fleet with lines needs TUN in the kernel",
			name, err)
	}
	request, err := unix.NewIfreq(name)
	if err == nil {
		request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
	}
	if err != nil {
		return -1, errors.Join(fmt.Errorf("create device %s: %w", name, err), unix.Close(fd))
	}
	return fd, nil
}

// setLine sets loss and delay. Segmentation offload (64 KB packets) is enabled only without loss, so that dropped
// packets have a realistic size.
func (c *cable) setLine(l Line) error {
	c.line.Store(&l)
	offload := offloadChecksums
	if l.Loss == 0 {
		offload |= offloadSegments
	}
	for _, fd := range []int{c.machine, c.port} {
		if err := unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, offload); err != nil {
			return fmt.Errorf("set line: %w", err)
		}
	}
	return nil
}

// setCarrier sets the link state that the machine sees.
func (c *cable) setCarrier(there bool) error {
	value := 0
	if there {
		value = 1
	}
	if err := unix.IoctlSetPointerInt(c.machine, unix.TUNSETCARRIER, value); err != nil {
		return fmt.Errorf("change the carrier: %w", err)
	}
	return nil
}

// close removes both devices and drops the packets in flight.
func (c *cable) close() {
	if c == nil {
		return
	}
	_, _ = unix.Write(c.stop, []byte{1, 0, 0, 0, 0, 0, 0, 0}) // cannot fail; the eventfd is never read
	c.ended.Wait()
	for _, fd := range []int{c.machine, c.port, c.stop} {
		if fd >= 0 {
			_ = unix.Close(fd)
		}
	}
	c.machine, c.port, c.stop = -1, -1, -1
}

// forwardFrames forwards one direction until the cable is closed.
func (c *cable) forwardFrames(from, to int) {
	// Never unlocked: the thread ends with its priority.
	runtime.LockOSThread()
	_ = unix.Setpriority(unix.PRIO_PROCESS, unix.Gettid(), -15) // best effort
	late := &delayQueue{to: to, news: make(chan struct{}, 1), done: make(chan struct{})}
	c.ended.Go(late.run)
	defer close(late.done)
	buffer := make([]byte, maxFrameBytes)
	ready := []unix.PollFd{{Fd: int32(from), Events: unix.POLLIN}, {Fd: int32(c.stop), Events: unix.POLLIN}}
	for {
		if _, err := unix.Poll(ready, -1); err != nil && !errors.Is(err, unix.EINTR) {
			return
		}
		if ready[1].Revents != 0 {
			return
		}
		for {
			n, err := unix.Read(from, buffer)
			if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EINTR) {
				break
			}
			if err != nil {
				return // the device is gone
			}
			c.forwardFrame(buffer[:n], to, late)
		}
	}
}

// forwardFrame sends, delays or drops one frame.
func (c *cable) forwardFrame(frame []byte, to int, late *delayQueue) {
	l := c.line.Load()
	if l.Loss > 0 && rand.Float64() < l.Loss || c.site.Load().dropsFrame(frame) {
		return
	}
	delay := l.Delay + c.site.Load().frameDelay(frame)
	if l.Jitter > 0 {
		delay += rand.N(2*l.Jitter) - l.Jitter
	}
	if delay <= 0 {
		writeFrame(to, frame)
		return
	}
	late.addFrame(frame, time.Now().Add(delay))
}

// writeFrame delivers a frame. A device that is down drops it.
func writeFrame(to int, frame []byte) { _, _ = unix.Write(to, frame) }

// delayQueue holds the packets in flight in one direction.
type delayQueue struct {
	to   int
	news chan struct{} // the head of the queue changed
	done chan struct{}

	mu     sync.Mutex
	queue  packets
	bytes  int
	number int
}

type packet struct {
	frame  []byte
	due    time.Time
	number int // preserves the order of packets that are due at the same time
}

type packets []packet

func (p packets) Len() int      { return len(p) }
func (p packets) Swap(i, j int) { p[i], p[j] = p[j], p[i] }
func (p *packets) Push(x any)   { *p = append(*p, x.(packet)) }
func (p packets) Less(i, j int) bool {
	if c := p[i].due.Compare(p[j].due); c != 0 {
		return c < 0
	}
	return p[i].number < p[j].number
}

func (p *packets) Pop() any {
	last := len(*p) - 1
	x := (*p)[last]
	*p = (*p)[:last]
	return x
}

// addFrame keeps a copy of the packet until it is due.
func (d *delayQueue) addFrame(frame []byte, due time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.bytes > maxQueuedBytes {
		return
	}
	d.number++
	d.bytes += len(frame)
	heap.Push(&d.queue, packet{frame: append([]byte(nil), frame...), due: due, number: d.number})
	if d.queue[0].number == d.number {
		select {
		case d.news <- struct{}{}:
		default:
		}
	}
}

// run sends due packets until the cable is closed.
func (d *delayQueue) run() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		timer.Reset(d.sendDue())
		select {
		case <-d.done:
			return
		case <-d.news:
		case <-timer.C:
		}
	}
}

// sendDue sends the due packets and returns the time until the next.
func (d *delayQueue) sendDue() time.Duration {
	for {
		d.mu.Lock()
		if len(d.queue) == 0 {
			d.mu.Unlock()
			return time.Hour
		}
		if wait := time.Until(d.queue[0].due); wait > 0 {
			d.mu.Unlock()
			return wait
		}
		next := heap.Pop(&d.queue).(packet)
		d.bytes -= len(next.frame)
		d.mu.Unlock()
		writeFrame(d.to, next.frame)
	}
}

// requireTun checks for TUN support before anything is created.
func requireTun() error {
	if _, err := os.Stat("/dev/net/tun"); err != nil {
		return fmt.Errorf("degrading links requires TUN in the kernel: %w", err)
	}
	return nil
}
