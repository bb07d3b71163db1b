# A member keeps a counter while another member owns its shard.
/the next owner advances the counter/d
