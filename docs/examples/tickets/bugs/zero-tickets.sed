# The parser accepts an order for no tickets, and panics.
s/count @ 1\.\.=4/count @ 0..=4/
