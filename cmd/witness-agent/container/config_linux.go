package container

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// generatedMark tells the configuration of an earlier start from one that the user has mounted.
const generatedMark = "# Written at each start of the container. To use your own, mount it here without this line.\n"

// section is a part of the agent's configuration.
type section = map[string]any

// configure writes the configuration unless the user has mounted one, and loads it.
func (h *host) configure() (err error) {
	if h.partner == "" {
		return errors.New("name the other host of the pair with --partner")
	}
	h.image, err = findImage()
	if err != nil {
		return err
	}
	h.volume, err = findVolume(h.image.officialDataDir())
	if err != nil {
		return err
	}
	text, err := os.ReadFile(h.config)
	if errors.Is(err, os.ErrNotExist) || bytes.HasPrefix(text, []byte(generatedMark)) {
		err = h.writeConfig()
	}
	if err != nil {
		return err
	}
	h.c, err = config.Load(h.config)
	if err != nil {
		return err
	}
	h.db, err = openDatabase(h.c)
	if err != nil {
		return err
	}
	h.dataDir = h.db.dataDir()
	if err := checkCapabilities(h.c.Fence.Level); err != nil {
		return err
	}
	if h.volume.dataDir == h.dataDir {
		if err := h.volume.arrange(h.image, h.log); err != nil {
			return err
		}
	}
	return h.image.configureServer(h.dataDir)
}

func (h *host) writeConfig() error {
	if len(h.witness) == 0 {
		return errors.New("name the witness's nodes with --witness")
	}
	hostname, err := os.Hostname()
	if err != nil {
		return fmt.Errorf("get the host name: %w", err)
	}
	name := cmp.Or(h.host, hostname)
	v := h.volume
	address := cmp.Or(h.address, name)
	text, err := json.MarshalIndent(section{ // JSON is YAML.
		"host": name, "state_dir": v.agentPath("state"), "witness": section{"endpoints": h.witness},
		"tls": section{
			"cert": v.agentPath("tls/tls.crt"), "key": v.agentPath("tls/tls.key"), "ca": v.agentPath("tls/ca.crt"),
		},
		"link": section{"advertise": net.JoinHostPort(address, "7412")}, "http": section{"listen": ":7413"},
		"fence": section{"level": h.fence}, "instances": []section{h.image.describeInstance(v.dataDir, address)},
	}, "", "  ")
	if err == nil {
		err = filesys.MakeDir(filepath.Dir(h.config))
	}
	if err == nil {
		err = filesys.Replace(h.config, fmt.Appendf(nil, "%s%s\n", generatedMark, text), false)
	}
	if err != nil {
		return fmt.Errorf("write the configuration: %w", err)
	}
	return nil
}
