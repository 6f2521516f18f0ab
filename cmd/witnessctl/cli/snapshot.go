package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"

	"filippo.io/age"
	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/cmd/witnessctl/output"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) snapshotCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "snapshot FILE", Short: "back up the state of the witness to a file",
		Long: `Back up the state of the witness to a file, for witnessd restore. An existing file is replaced only when
the new one is complete and on disk. Only its owner can read it.

With --encrypt-to the backup is encrypted with age (age-encryption.org) as it is received, so no plaintext
reaches the disk. Generate a key with age-keygen -o KEYFILE, store KEYFILE away from the witness, and pass the
public key (age1...) here. witnessd restore then needs --identity KEYFILE. With several recipients, any one of
them can decrypt the file. Post-quantum keys (age1pq1...) cannot be combined with classic ones, which
age-keygen -pq=false generates.`,
		Example: `  witnessctl snapshot /var/backups/witness-$(date +%F).snap
  witnessctl snapshot /var/backups/witness-$(date +%F).snap.age --encrypt-to @/etc/witnessd/backup.recipients`,
		Args: exactArgs("FILE"),
	}
	var to []string
	cmd.Flags().StringArrayVar(&to, "encrypt-to", nil,
		"encrypt to this `recipient` (age1...), or to those in @FILE, one per line (repeatable)")
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		if args[0] == "-" {
			return &cmdline.UsageError{Text: "a snapshot cannot be written to standard output", Remedy: "give a file name"}
		}
		recipients, err := parseRecipients(to)
		if err != nil {
			return err
		}
		size, err := r.writeBackup(ctx, args[0], recipients)
		if err != nil {
			return err
		}
		if r.settings.Output == outputTable {
			encrypted := ""
			if len(recipients) > 0 {
				encrypted = ", encrypted"
			}
			return r.write(fmt.Sprintf("wrote %s, %d bytes%s\n", args[0], size, encrypted))
		}
		raw, err := json.Marshal(output.Snapshot{File: args[0], Bytes: size, Encrypted: len(recipients) > 0})
		if err != nil {
			return err
		}
		return r.printDocument(raw)
	})
	return cmd
}

// writeBackup downloads a snapshot to a temporary file, syncs it, and renames it.
func (r *runner) writeBackup(ctx context.Context, name string, to []age.Recipient) (size int64, err error) {
	nodes, err := r.apiClient()
	if err != nil {
		return 0, err
	}
	// Writing progress to a closed pipe must not kill the process while the temporary file exists.
	defer r.ignoreBrokenPipe()()
	f, err := os.CreateTemp(filepath.Dir(name), "."+filepath.Base(name)+".*") // mode 0600
	if err != nil {
		return 0, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, f.Close(), os.Remove(f.Name()))
		}
	}()
	draft := newSnapshotWriter(f, to)
	received, err := r.downloadSnapshot(ctx, nodes, draft)
	if err != nil {
		return 0, err
	}
	if received == 0 {
		return 0, errors.New("the witness sent an empty snapshot")
	}
	if size, err = draft.flushToDisk(); err != nil {
		return 0, err
	}
	if err = f.Close(); err != nil {
		return 0, errors.Join(err, os.Remove(f.Name()))
	}
	if err := os.Rename(f.Name(), name); err != nil {
		return 0, errors.Join(err, os.Remove(f.Name()))
	}
	return size, filesys.SyncDir(filepath.Dir(name))
}

// downloadSnapshot receives the stream, and starts over if it has to switch nodes.
func (r *runner) downloadSnapshot(ctx context.Context, nodes *client.Client, draft *snapshotWriter) (int64, error) {
	var size atomic.Int64
	defer r.progress.Start(func() string { return fmt.Sprintf("%d bytes so far", size.Load()) })()
	err := client.Watch(ctx, nodes,
		client.WatchOptions{IdleTimeout: r.settings.Timeout, UnavailableTimeout: r.settings.Timeout},
		client.Stream[witnessv1.SnapshotResponse]{
			Open: func(ctx context.Context, conn grpc.ClientConnInterface) (
				grpc.ServerStreamingClient[witnessv1.SnapshotResponse], error,
			) {
				size.Store(0)
				if err := draft.Reset(); err != nil {
					return nil, err
				}
				return witnessv1.NewWitnessServiceClient(conn).Snapshot(ctx, &witnessv1.SnapshotRequest{})
			},
			Handle: func(m *witnessv1.SnapshotResponse) (bool, error) {
				n, err := draft.Write(m.GetChunk())
				size.Add(int64(n))
				return false, err
			},
			Finite: true,
		})
	return size.Load(), err
}
