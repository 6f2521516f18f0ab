package fence

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// element is a change to a set element.
type element struct {
	set    string
	key    []byte        // nil: all elements
	left   time.Duration // 0: no expiry
	remove bool          // delete instead of add
}

// changeElements applies the changes atomically. Renewals call it twice per second, so it bypasses package
// nftables, which requests an acknowledgment per change.
//
// The kernel (nfnetlink_rcv_batch) processes the batch during the send, so its responses are queued when the send
// returns: errors first, then the requested acknowledgment. The first response therefore gives the outcome.
func (r *netRules) changeElements(list []element) error {
	return r.withConn(func() error {
		message, err := r.encodeBatch(list)
		if err != nil {
			return err
		}
		raw, err := r.socket.SyscallConn()
		if err != nil {
			return err
		}
		var done error
		err = raw.Control(func(fd uintptr) { done = sendBatch(int(fd), message) })
		return errors.Join(err, done)
	})
}

// sendBatch sends a batch to the kernel and returns the error in its first response.
func sendBatch(fd int, message []byte) error {
	if err := unix.Sendto(fd, message, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return err
	}
	answer := make([]byte, unix.SizeofNlMsghdr+4) // the echoed request that follows is truncated
	n, _, err := unix.Recvfrom(fd, answer, unix.MSG_DONTWAIT)
	switch {
	case errors.Is(err, unix.EAGAIN):
		return errors.New("no answer from the kernel")
	case err != nil:
		return err
	case n < len(answer) || binary.NativeEndian.Uint16(answer[4:]) != unix.NLMSG_ERROR:
		return errors.New("unexpected response from the kernel")
	}
	if code := int32(binary.NativeEndian.Uint32(answer[unix.SizeofNlMsghdr:])); code != 0 {
		return unix.Errno(-code)
	}
	return nil
}

// encodeBatch encodes a transaction as a netlink batch.
func (r *netRules) encodeBatch(list []element) ([]byte, error) {
	var all []byte
	add := func(kind netlink.HeaderType, flags netlink.HeaderFlags, family byte, resource uint16, attributes []byte) {
		length := unix.SizeofNlMsghdr + 4 + len(attributes) // already aligned
		all = binary.NativeEndian.AppendUint32(all, uint32(length))
		all = binary.NativeEndian.AppendUint16(all, uint16(kind))
		all = binary.NativeEndian.AppendUint16(all, uint16(netlink.Request|flags))
		all = append(all, make([]byte, 8)...) // sequence number and port ID, both unused
		all = append(all, family, unix.NFNETLINK_V0)
		all = binary.BigEndian.AppendUint16(all, resource)
		all = append(all, attributes...)
	}
	add(unix.NFNL_MSG_BATCH_BEGIN, 0, 0, unix.NFNL_SUBSYS_NFTABLES, nil)
	for n, e := range list {
		attributes, err := r.encodeElement(e)
		if err != nil {
			return nil, err
		}
		kind := unix.NFT_MSG_NEWSETELEM
		flags := netlink.Create
		if e.remove {
			kind = unix.NFT_MSG_DELSETELEM
			flags = 0
		}
		if n == len(list)-1 {
			flags |= netlink.Acknowledge
		}
		add(messageType(kind), flags, byte(r.table.Family), 0, attributes)
	}
	add(unix.NFNL_MSG_BATCH_END, 0, 0, unix.NFNL_SUBSYS_NFTABLES, nil)
	return all, nil
}

func (r *netRules) encodeElement(e element) ([]byte, error) {
	list := netlink.NewAttributeEncoder()
	list.ByteOrder = binary.BigEndian
	list.String(unix.NFTA_SET_ELEM_LIST_TABLE, r.table.Name)
	list.String(unix.NFTA_SET_ELEM_LIST_SET, e.set)
	if e.key == nil {
		return list.Encode()
	}
	list.Nested(unix.NFTA_SET_ELEM_LIST_ELEMENTS, func(elements *netlink.AttributeEncoder) error {
		elements.Nested(unix.NFTA_LIST_ELEM, func(one *netlink.AttributeEncoder) error {
			one.Nested(unix.NFTA_SET_ELEM_KEY, func(key *netlink.AttributeEncoder) error {
				key.Bytes(unix.NFTA_DATA_VALUE, e.key)
				return nil
			})
			if e.left != 0 {
				one.Uint64(unix.NFTA_SET_ELEM_TIMEOUT, uint64(e.left.Milliseconds()))
			}
			return nil
		})
		return nil
	})
	return list.Encode()
}
