---
# Values derived from the inventory.
witnessd_programs: "{{ ['witnessctl'] + (['witnessd'] if inventory_hostname in groups[witnessd_nodes] else [])
  + (['witness-agent'] if inventory_hostname in groups[witnessd_databases] else []) }}"
witnessd_suffix: "{{ 'deb' if ansible_facts.pkg_mgr == 'apt' else 'rpm' }}"
# In dependency order.
witnessd_files: "{{ query('fileglob', *(witnessd_programs
  | map('regex_replace', '^(.*)$', witnessd_packages ~ '/\\1[_-][0-9]*.' ~ witnessd_suffix))) }}"
witnessd_replicas: "{{ groups[witnessd_databases] | map('extract', hostvars)
  | selectattr('witnessd_replica', 'defined') | selectattr('witnessd_replica')
  | map(attribute='inventory_hostname') | list }}"
witnessd_partner: "{{ groups[witnessd_databases] | reject('in', [inventory_hostname] + witnessd_replicas)
  | map('extract', hostvars)
  | selectattr('witnessd_pair', 'defined') | selectattr('witnessd_pair', 'equalto', witnessd_pair)
  | map(attribute='inventory_hostname') | first }}"
