---
# Values derived from the inventory.
witnessd_programs: "{{ ['witnessctl'] + (['witnessd'] if inventory_hostname in groups[witnessd_nodes] else [])
  + (['witness-agent'] if inventory_hostname in groups[witnessd_databases] else []) }}"
witnessd_suffix: "{{ 'deb' if ansible_facts.pkg_mgr == 'apt' else 'rpm' }}"
# In dependency order.
witnessd_files: "{{ query('fileglob', *(witnessd_programs
  | map('regex_replace', '^(.*)$', witnessd_packages ~ '/\\1[_-][0-9]*.' ~ witnessd_suffix))) }}"
witnessd_has_ca: "{{ (witnessd_authority ~ '/ca.crt') is file }}"

# The hosts of this host's pair, and the roles with which they start.
witnessd_hosts: "{{ groups[witnessd_databases] | map('extract', hostvars)
  | selectattr('witnessd_pair', 'defined') | selectattr('witnessd_pair', 'equalto', witnessd_pair)
  | map(attribute='inventory_hostname') | list }}"
witnessd_declared_mirrors: "{{ witnessd_hosts
  | zip(witnessd_hosts | map('extract', hostvars, 'witnessd_mirror') | map('default', false) | map('bool'))
  | selectattr(1) | map('first') | list }}"
witnessd_first_replicas: "{{ witnessd_hosts
  | zip(witnessd_hosts | map('extract', hostvars, 'witnessd_replica') | map('default', false) | map('bool'))
  | selectattr(1) | map('first') | list }}"
# A play's variables are unknown for the hosts of later batches. Such a host is taken for the mirror if no other is;
# its own batch checks that before the pair is created.
witnessd_first_mirrors: "{{ witnessd_declared_mirrors or witnessd_hosts | difference(witnessd_first_replicas)
  | map('extract', hostvars) | rejectattr('witnessd_mirror', 'defined') | map(attribute='inventory_hostname') | list }}"
witnessd_first_primaries: "{{ witnessd_hosts | difference(witnessd_first_mirrors + witnessd_first_replicas) }}"

# The present roles. The inventory counts only until the witness has the pair.
witnessd_live: "{{ (witnessd_shown.stdout | default('{}', true) | from_json).pair | default({}) }}"
witnessd_formed: "{{ witnessd_live.stage | default('STAGE_FORMING') != 'STAGE_FORMING' }}"
witnessd_members: "{{ [witnessd_live.primary, witnessd_live.mirror] if witnessd_live
  else witnessd_first_primaries + witnessd_first_mirrors }}"
witnessd_live_replicas: "{{ witnessd_live.replicas | default([]) | map(attribute='replica.member.host') | list }}"
witnessd_role: "{{ dict(witnessd_members | zip(['primary', 'mirror'])).get(inventory_hostname, 'replica') }}"

# The files of role.yaml that the host had before this run.
witnessd_present: "{{ witnessd_found.files | map(attribute='path') | map('relpath', '/etc/witnessd') | list }}"

witnessd_node_keys:
  place: "{{ witnessd_place }}"
  http.listen: "{{ witnessd_node_http_listen }}"
witnessd_agent_keys:
  place: "{{ witnessd_place }}"
  http.listen: "{{ witnessd_agent_http_listen }}"
  instances.0.vip.addresses: "{{ witnessd_vip }}"
  instances.0.vip.interface: "{{ witnessd_vip_interface }}"
