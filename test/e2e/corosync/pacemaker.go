//go:build linux

package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/e2e/corosync/host"
)

// cibTemplate is Pacemaker's configuration. Fencing is off, and the resource with the id service prefers c1.
const cibTemplate = `<cib validate-with="pacemaker-3.0" admin_epoch="0" epoch="1" num_updates="0">
<configuration>
  <crm_config><cluster_property_set id="cib-bootstrap-options">
    <nvpair id="fencing" name="stonith-enabled" value="false"/>
    <nvpair id="deadtime" name="dc-deadtime" value="5s"/>
  </cluster_property_set></crm_config>
  <nodes/>
  <resources>%s</resources>
  <constraints><rsc_location id="home" rsc="service" node="c1" score="10"/></constraints>
</configuration>
<status/>
</cib>
`

func (l *clusterLab) startPacemaker(h *host.Host, resources string) {
	const lib = "/var/lib/pacemaker"
	l.run(h, "mkdir", "-p", "/var/log/pacemaker", lib+"/cib", lib+"/pengine", lib+"/cores", lib+"/blackbox")
	l.writeFile(h, lib+"/cib/cib.xml", fmt.Sprintf(cibTemplate, resources))
	l.run(h, "chown", "-R", "hacluster:haclient", "/var/log/pacemaker", lib)
	l.systemctl(h, "start", host.Pacemaker)
}

// formatResource returns a resource of the heartbeat provider. Each parameter is KEY=VALUE.
func formatResource(id, agent string, parameters ...string) string {
	var pairs strings.Builder
	for _, p := range parameters {
		key, value, _ := strings.Cut(p, "=")
		fmt.Fprintf(&pairs, `<nvpair id="%s-%s" name=%q value=%q/>`, id, key, key, value)
	}
	return fmt.Sprintf(`<primitive id="%[1]s" class="ocf" provider="heartbeat" type="%[2]s">
<instance_attributes id="%[1]s-parameters">%[3]s</instance_attributes>
<operations><op id="%[1]s-start" name="start" interval="0" timeout="120s"/></operations>
</primitive>`, id, agent, &pairs)
}

func listOperations(h *host.Host) []string { return host.ListOperations(h.Log("pacemaker/detail")) }

// awaitResource waits until the last thing that Pacemaker did on a host was to start the resource.
func (l *clusterLab) awaitResource(h *host.Host, id string) {
	l.awaitEvery(time.Second, id+" to start on "+h.Name, func() bool {
		operations := listOperations(h)
		return len(operations) > 0 && operations[len(operations)-1] == "start "+id+" ok"
	})
}

// expectSurvivor leaves c2 alone with a resource. The steps must not cost it its connection, quorum or resource.
func (l *clusterLab) expectSurvivor(steps func()) {
	l.startPacemaker(l.c2, formatResource("service", "Dummy"))
	l.powerOff(l.c1)
	l.awaitHolder(l.c2)
	l.awaitResource(l.c2, "service")
	before := len(listOperations(l.c2))
	l.expectConnection(l.c2, steps)
	if operations := listOperations(l.c2)[before:]; len(operations) > 0 {
		l.errorf("Pacemaker did not leave the resource alone: %q", operations)
	}
}
