---
- name: Install the node's files
  when: witnessd_has_ca
  vars:
    witnessd_staged: "{{ witnessd_authority }}/etc/{{ inventory_hostname }}/witnessd"
  block:
    # If the node's user owned it, that user could replace the configuration of an agent, which runs as root.
    - name: Create the configuration directory
      ansible.builtin.file:
        path: /etc/witnessd
        state: directory
        owner: root
        group: witnessd
        mode: u=rwx,g=rx,o-w

    - name: Copy the certificates to the node
      ansible.builtin.copy:
        src: "{{ item }}"
        dest: /etc/witnessd/
        owner: witnessd
        group: witnessd
        mode: preserve
      loop: "{{ query('fileglob', witnessd_staged ~ '/*') | reject('search', '/witnessd.yaml$') | list
        + [witnessd_staged] | product(['tls', 'node-tls', 'authority']) | map('join', '/')
        | select('directory') | list if witnessd_has_ca else [] }}"

    - name: Copy the configuration, unless the node has one
      ansible.builtin.copy:
        content: "{{ lookup('file', witnessd_staged ~ '/witnessd.yaml', rstrip=false)
          | witnessd_set_keys(witnessd_node_keys) }}"
        dest: /etc/witnessd/witnessd.yaml
        force: false
        owner: witnessd
        group: witnessd
        mode: "0644"

    # The copy module does not sync, so a power cut could leave empty keys on every node at once.
    - name: Flush the files to disk
      ansible.builtin.command:
        argv: [find, /etc/witnessd/, -type, "f,d", -exec, sync, "{}", +]
      changed_when: false

- name: Start the node
  ansible.builtin.systemd:
    name: witnessd
    enabled: true
    state: started

# The loop makes a separate include for each node, so they run one after the other.
- name: Configure the nodes, one at a time
  ansible.builtin.include_tasks: configure.yaml
  vars:
    witnessd_service: witnessd
    witnessd_keys: "{{ witnessd_node_keys }}"
  loop: ["{{ inventory_hostname }}"]
  loop_control:
    loop_var: witnessd_node
  when: witnessd_node_keys.values() | reject('none') | list | length > 0
