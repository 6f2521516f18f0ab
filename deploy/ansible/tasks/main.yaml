---
- name: Install the packages
  ansible.builtin.include_tasks: packages.yaml

- name: Start the witness
  ansible.builtin.include_tasks: node.yaml
  when: inventory_hostname in groups[witnessd_nodes]

# Mirrors are set up second, because each one tests its login on the primary.
- name: Prepare the database hosts
  ansible.builtin.include_tasks: database.yaml
  loop: [false, true]
  loop_control:
    loop_var: witnessd_second
  when: inventory_hostname in groups[witnessd_databases] and witnessd_mirror == witnessd_second

- name: Create the pair
  ansible.builtin.command:
    argv: [witnessctl, pair, create, "{{ witnessd_pair }}", --host, "{{ witnessd_partner }}", --host,
           "{{ inventory_hostname }}", "--wait={{ witnessd_wait }}"]
  delegate_to: localhost
  become: false
  register: witnessd_created
  changed_when: witnessd_created.stdout is not search('already exists|was there before') # the latter: up to 0.2.0
  when: inventory_hostname in groups[witnessd_databases] and witnessd_mirror
